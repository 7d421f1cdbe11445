/*-------------------------------------------------------------------------
 *
 * rule/roster.h
 *	  The keys of a table's rows, which a purge can remove without searching.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_RULE_ROSTER_H
#define MLC_RULE_ROSTER_H

#include "postgres.h"

#include "rule/render.h"
#include "storage/block.h"

/* The prefix of logical messages that hold keys, each ended by a NUL. */
#define MLC_ROSTER_PREFIX "mlcache.roster"

typedef struct MlcRosterScan
{
	List	   *relids;			/* relations that are still to be read */
	BlockNumber next;			/* in the first of them */
	int64		spent;			/* blocks of mlcache.purge_roster_size */
} MlcRosterScan;

/*
 * Appends the keys that the rows of the next few blocks have under any rule, each
 * ended by a NUL.  False: the relation is locked, and the scan has not moved.
 */
extern bool mlc_roster_read(MlcRosterScan *scan, StringInfo keys);

/*
 * Calls visit, as the table's owner, for each row in count blocks of a locked heap
 * until it returns false.  A count of InvalidBlockNumber means all.  The job is ready
 * for mlc_render_key(), and the current memory context is reset after each row.
 */
extern void mlc_roster_visit(Relation relation, MlcBinding *binding, BlockNumber first, BlockNumber count,
							 bool (*visit) (MlcRendering *job, void *arg), void *arg);

#endif							/* MLC_RULE_ROSTER_H */
