/*-------------------------------------------------------------------------
 *
 * redis/datafile.c
 *	  Small files in the data directory, most of them in its directory "mlcache".
 *
 * Locks: none.  A file is replaced by a rename, so a reader sees all of one version.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <unistd.h>

#include "redis/datafile.h"
#include "storage/fd.h"

void
mlc_datafile_complain(const char *verb, const char *path)
{
	if (errno != ENOENT)
		ereport(WARNING,
				(errcode_for_file_access(),
				 errmsg("mlcache: could not %s \"%s\": %m", verb, path)));
}

StringInfo
mlc_datafile_read(const char *path)
{
	StringInfo	content = makeStringInfo();
	FILE	   *file = AllocateFile(path, PG_BINARY_R);
	char		buffer[1024];
	size_t		n;

	if (file == NULL)
	{
		mlc_datafile_complain("open", path);
		return content;
	}
	while ((n = fread(buffer, 1, sizeof(buffer), file)) > 0)
		appendBinaryStringInfo(content, buffer, (int) n);
	FreeFile(file);
	return content;
}

void
mlc_datafile_write(const char *path, const char *temporary, StringInfo content)
{
	FILE	   *file;
	bool		written;

	if (MakePGDirectory(MLC_DATA_DIRECTORY) == 0)
		fsync_fname(".", true);
	else if (errno != EEXIST)
		mlc_datafile_complain("create", MLC_DATA_DIRECTORY);
	file = AllocateFile(temporary, PG_BINARY_W);
	written = file && fwrite(content->data, content->len, 1, file) == 1;
	if (file && FreeFile(file) == 0 && written)
		(void) durable_rename(temporary, path, WARNING);
	else
		mlc_datafile_complain("write", temporary);
}

void
mlc_datafile_remove(const char *path)
{
	if (unlink(path) != 0)
		mlc_datafile_complain("remove", path);
}
