/*-------------------------------------------------------------------------
 *
 * read/rewrite.h
 *	  Noticing that a table was rewritten after a snapshot was taken.
 *
 *		mlc_rewrite_watch(&watch);
 *		do
 *			take a new snapshot, and run the query with it;
 *		while (mlc_rewrite_missed(&watch));
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_READ_REWRITE_H
#define MLC_READ_REWRITE_H

#include "postgres.h"

#include "nodes/pg_list.h"

typedef struct MlcRewriteWatch
{
	uint64		seen;			/* invalidations before the snapshot */
	List	   *locked;			/* relations known to be locked before it */
	int			blind;			/* rounds repeated without knowing for what */
} MlcRewriteWatch;

/* Call this before the snapshot is taken. */
extern void mlc_rewrite_watch(MlcRewriteWatch *watch);

/*
 * Might the query have read a table that is newer than its snapshot?  Then it
 * must run again.  Call this while the query's locks are still held.  Always
 * false in a transaction that keeps one snapshot.
 */
extern bool mlc_rewrite_missed(MlcRewriteWatch *watch);

/* A relation has changed, or with InvalidOid any. */
extern void mlc_rewrite_invalidated(Oid relid);

#endif							/* MLC_READ_REWRITE_H */
