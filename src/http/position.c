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
