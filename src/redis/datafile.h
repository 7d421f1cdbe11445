/*-------------------------------------------------------------------------
 *
 * redis/datafile.h
 *	  Small files in the directory "mlcache" of the data directory.
 *
 * Trouble with a file is logged as a warning, unless it is just missing.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_REDIS_DATAFILE_H
#define MLC_REDIS_DATAFILE_H

#include "postgres.h"

#include "lib/stringinfo.h"

#define MLC_DATA_DIRECTORY "mlcache"

/* A file that cannot be read is empty. */
extern StringInfo mlc_datafile_read(const char *path);

/* Replaces a file durably, by way of a temporary one. */
extern void mlc_datafile_write(const char *path, const char *temporary, StringInfo content);

extern void mlc_datafile_remove(const char *path);

/* Logs errno, after a failure to do this with a file. */
extern void mlc_datafile_complain(const char *verb, const char *path);

#endif							/* MLC_REDIS_DATAFILE_H */
