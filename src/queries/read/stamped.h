/*-------------------------------------------------------------------------
 *
 * queries/read/stamped.h
 *	  query() and fetch() where there is no relay.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_QUERIES_READ_STAMPED_H
#define MLC_QUERIES_READ_STAMPED_H

#include "postgres.h"

#include "queries/read/result.h"

/* Returns whether this call goes by stamps.  It comes before the query is opened. */
extern bool mlc_stamped_begin(void);

/*
 * Answers from L1, or runs the query and stores its result.  The digest is that of the key.
 * With run_unrecorded, the result lasts until its ttl or an invalidation, whatever it has read.
 */
extern void mlc_stamped_answer(MlcResult *result, const uint8 *digest, void (*run_unrecorded) (MlcResult *result));

/* Makes the commit invalidate all stamped results, since no key names them.  It may assign an xid. */
extern void mlc_stamped_invalidate(void);

/* The tag of all stamped results of fetch().  queries/resultcache/invalidate/stamps.h has its neighbors. */
#define MLC_TAG_FETCHED(dbid) mlc_readtag_relation(dbid, 3)

#endif							/* MLC_QUERIES_READ_STAMPED_H */
