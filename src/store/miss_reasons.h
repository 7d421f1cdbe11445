/*-------------------------------------------------------------------------
 *
 * store/miss_reasons.h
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

typedef enum MlcEntryState
{
	MLC_ENTRY_GOOD,
	MLC_ENTRY_ABSENT,
	MLC_ENTRY_STALE,
	MLC_ENTRY_EXPIRED,			/* the clock gives other values */

	/* From here on a load would be in vain. */
	MLC_ENTRY_BUSY,				/* a commit is under way */
	MLC_ENTRY_LOCKED,
	MLC_ENTRY_BEHIND,			/* replayed commits are not stamped yet */

	/* From here on the transaction sees other rows than the cache. */
	MLC_ENTRY_OWN_WRITES,
	MLC_ENTRY_OLD_SNAPSHOT,
	MLC_ENTRY_TEMPORARY
} MlcEntryState;

#define mlc_entry_is_unusable(state) ((state) >= MLC_ENTRY_BUSY)
#define mlc_entry_is_own_view(state) ((state) >= MLC_ENTRY_OWN_WRITES)

/* For an entry that is not good, with the tags that may be to blame and the Oids of its relations.  In the current context. */
extern const MlcReason *mlc_reasons_of_entry(MlcEntryState state, const MlcReadTag *tags, int ntags, List *relations);

#endif							/* MLC_STORE_MISS_REASONS_H */
