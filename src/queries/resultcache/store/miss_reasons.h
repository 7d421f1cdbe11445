/*-------------------------------------------------------------------------
 *
 * queries/resultcache/store/miss_reasons.h
 *	  Says why an entry was of no use.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_STORE_MISS_REASONS_H
#define MLC_STORE_MISS_REASONS_H

#include "postgres.h"

#include "base/reason.h"
#include "model/readtag.h"
#include "nodes/pg_list.h"

/* The outcome of a lookup.  The macros below rely on the order. */
typedef enum MlcEntryState
{
	MLC_ENTRY_GOOD,
	MLC_ENTRY_ABSENT,
	MLC_ENTRY_STALE,			/* a tag was written after the load */
	MLC_ENTRY_EXPIRED,			/* the clock gives other values */

	/* From here on a load would be in vain. */
	MLC_ENTRY_BUSY,				/* a commit is under way */
	MLC_ENTRY_LOCKED,			/* a relation cannot be locked at once */
	MLC_ENTRY_BEHIND,			/* replayed commits are not stamped yet */

	/* From here on the transaction sees other rows than the cache. */
	MLC_ENTRY_OWN_WRITES,
	MLC_ENTRY_OLD_SNAPSHOT,
	MLC_ENTRY_TEMPORARY
} MlcEntryState;

#define mlc_entry_is_unusable(state) ((state) >= MLC_ENTRY_BUSY)
#define mlc_entry_is_own_view(state) ((state) >= MLC_ENTRY_OWN_WRITES)

/* What mlcache.result_max_age would do for this reader of an invalidated entry. */
typedef enum MlcAgeEffect
{
	MLC_AGE_HELPS,
	MLC_AGE_TOO_SHORT,			/* it is set, and has run out */
	MLC_AGE_SNAPSHOT,			/* the transaction keeps its snapshot */
	MLC_AGE_WRITER,				/* the transaction has written */
	MLC_AGE_OWN_COMMIT,			/* the session has written since the load */
	MLC_AGE_POLICY,				/* row security may depend on the change */
	MLC_AGE_UNKNOWN_POLICY		/* it helps unless that is so */
} MlcAgeEffect;

/*
 * Returns the reason to show for an entry that is not MLC_ENTRY_GOOD, in the
 * current context.  "tags" are those that may be to blame, and "relations" has
 * the Oids of the statement's relations.  "age" decides the cure.
 */
extern const MlcReason *mlc_reasons_of_entry(MlcEntryState state, const MlcReadTag *tags,
											 int ntags, List *relations, MlcAgeEffect age);

#endif							/* MLC_STORE_MISS_REASONS_H */
