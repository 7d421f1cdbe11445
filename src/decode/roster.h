/*-------------------------------------------------------------------------
 *
 * decode/roster.h
 *	  The keys of a table's rows, which a purge can remove without searching.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DECODE_ROSTER_H
#define MLC_DECODE_ROSTER_H

#include "postgres.h"

#include "lib/stringinfo.h"
#include "nodes/pg_list.h"
#include "storage/block.h"

/* The prefix of logical messages that hold keys, each ended by a NUL. */
#define MLC_ROSTER_PREFIX "mlcache.roster"

typedef struct MlcRosterScan
{
	List	   *relids;			/* relations that are still to be read */
	BlockNumber next;			/* in the first of them */
	int64		spent;			/* blocks of mlcache.purge_roster_size */
} MlcRosterScan;

/* Has TRUNCATE write the keys of its rows into WAL.  From _PG_init only. */
extern void mlc_roster_init(void);

/*
 * Appends the keys that the rows of the next few blocks have under any rule, each
 * ended by a NUL.  False: the relation is locked, and the scan has not moved.
 */
extern bool mlc_roster_read(MlcRosterScan *scan, StringInfo keys);

/* Appends keys to those that are kept, unless that takes too much memory. */
extern void mlc_roster_keep(StringInfo kept, const char *keys, Size len);

#endif							/* MLC_DECODE_ROSTER_H */
