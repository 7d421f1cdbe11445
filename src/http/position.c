/*-------------------------------------------------------------------------
 *
 * http/position.c
 *	  The position of an HTTP cache, in a file of pg_stat.
 *
 * The file is not synchronized to disk.  An older position only repeats purges,
 * and a missing or damaged one has the cache purged as a whole.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <fcntl.h>
#include <unistd.h>

#include "access/xlog.h"
#include "common/hashfn.h"
#include "http/position.h"
#include "lib/stringinfo.h"
#include "miscadmin.h"
#include "storage/fd.h"

typedef struct SavedPosition
{
	XLogRecPtr	lsn;
	uint64		check;			/* of the position and its identity */
} SavedPosition;

static char *
path_of(Oid serverid)
{
	return psprintf("pg_stat/mlcache.http.%u.%u", MyDatabaseId, serverid);
}

static char *
path_of_keys(Oid serverid)
{
	return psprintf("%s.keys", path_of(serverid));
}

static uint64
check_of(uint64 identity, XLogRecPtr lsn)
{
	return hash_bytes_extended((const unsigned char *) &lsn, sizeof(lsn), identity);
}

uint64
mlc_position_identity(const MlcHttpServer *server)
{
	return hash_bytes_extended((const unsigned char *) server->url, strlen(server->url),
							   GetSystemIdentifier() + GetWALInsertionTimeLine());
}

XLogRecPtr
mlc_position_read(Oid serverid, uint64 identity)
{
	int			file = BasicOpenFile(path_of(serverid), O_RDONLY | PG_BINARY);
	SavedPosition saved;
	bool		good;

	if (file < 0)
		return InvalidXLogRecPtr;
	good = read(file, &saved, sizeof(saved)) == sizeof(saved) &&
		saved.check == check_of(identity, saved.lsn) &&
		saved.lsn <= GetFlushRecPtr(NULL);
	close(file);
	return good ? saved.lsn : InvalidXLogRecPtr;
}

void
mlc_position_save(Oid serverid, uint64 identity, XLogRecPtr lsn)
{
	static bool told = false;
	SavedPosition saved = {lsn, check_of(identity, lsn)};
	char	   *path = path_of(serverid);
	int			file = BasicOpenFile(path, O_WRONLY | O_CREAT | PG_BINARY);

	if ((file < 0 || write(file, &saved, sizeof(saved)) != sizeof(saved)) && !told)
	{
		told = true;
		ereport(WARNING,
				(errcode_for_file_access(),
				 errmsg("could not write file \"%s\": %m", path),
				 errdetail("The HTTP cache is purged as a whole when the relay starts again.")));
	}
	if (file >= 0)
		close(file);
}

void
mlc_position_forget(Oid serverid)
{
	/* It may never have been written, and one that stays does no harm. */
	(void) unlink(path_of(serverid));
}

static uint64
check_with_keys(uint64 identity, XLogRecPtr lsn, const char *keys)
{
	return hash_bytes_extended((const unsigned char *) keys, strlen(keys), check_of(identity, lsn));
}

void
mlc_position_hand_over(Oid serverid, uint64 identity, XLogRecPtr lsn, const char *keys)
{
	SavedPosition saved = {lsn, check_with_keys(identity, lsn, keys)};
	char	   *path = path_of_keys(serverid);
	int			file = BasicOpenFile(path, O_WRONLY | O_CREAT | O_TRUNC | PG_BINARY);

	if (file < 0 || write(file, &saved, sizeof(saved)) != sizeof(saved) ||
		write(file, keys, strlen(keys)) != (ssize_t) strlen(keys))
		ereport(WARNING,
				(errcode_for_file_access(),
				 errmsg("could not write file \"%s\": %m", path)));
	if (file >= 0)
		close(file);
}

char *
mlc_position_take_over(Oid serverid, uint64 identity, XLogRecPtr *lsn)
{
	int			file = BasicOpenFile(path_of_keys(serverid), O_RDONLY | PG_BINARY);
	StringInfo	keys = makeStringInfo();
	SavedPosition saved;
	char		buffer[BLCKSZ];
	ssize_t		len;
	bool		good;

	if (file < 0)
		return NULL;
	good = read(file, &saved, sizeof(saved)) == sizeof(saved);
	while ((len = read(file, buffer, sizeof(buffer))) > 0)
		appendBinaryStringInfo(keys, buffer, len);
	close(file);
	(void) unlink(path_of_keys(serverid));
	if (!good || saved.check != check_with_keys(identity, saved.lsn, keys->data) ||
		saved.lsn > GetFlushRecPtr(NULL))
		return NULL;
	*lsn = saved.lsn;
	return keys->data;
}
