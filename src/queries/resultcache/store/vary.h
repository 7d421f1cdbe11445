/*-------------------------------------------------------------------------
 *
 * queries/resultcache/store/vary.h
 *	  The settings in the key of an entry, and the clock in the entry itself.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_STORE_VARY_H
#define MLC_STORE_VARY_H

#include "postgres.h"

#include "lib/stringinfo.h"
#include "model/siphash.h"
#include "queries/recording/depend/recording.h"

/* What a finished load has taken from its session. */
typedef struct MlcVary
{
	MlcHash128	key;			/* under which its entry is to lie */
	StringInfoData list;		/* empty if that is the statement's own key */
	StringInfoData clock;		/* for mlc_vary_clock_holds(); empty if the
								 * load has not read the clock */
	List	   *names;			/* of the settings that the load is known to
								 * have read */
} MlcVary;

/*
 * Fills *vary in the current context, from the innermost recording, which must
 * not be refused.  Returns a reason to refuse the load, or NULL.
 */
extern const MlcReason *mlc_vary_of_load(MlcVary *vary, const MlcRecording *recording,
										 MlcHash128 key);

/*
 * Turns vary->list into a sequence of lists that an empty one ends: the load's
 * own list, and then the newest others from the sequence "earlier", which may
 * be NULL.
 */
extern void mlc_vary_add_lists(MlcVary *vary, const char *earlier);

/* Returns the list that follows in such a sequence. */
extern const char *mlc_vary_next_list(const char *list);

/*
 * Extends *key by a list and this session's values for the list.  Returns
 * false, and leaves the key alone, if a value cannot be computed.
 */
extern bool mlc_vary_key(MlcHash128 *key, const char *list);

/* Does this transaction get from the clock what the load got?  The bytes need no alignment. */
extern bool mlc_vary_clock_holds(const char *clock);

/* The names of the settings that count in a list, in the current context. */
extern List *mlc_vary_names(const char *list);

/* Make a recording that has read nothing yet depend on a list, and on an entry's clock. */
extern void mlc_vary_inherit_list(MlcRecording *recording, const char *list);
extern void mlc_vary_inherit_clock(MlcRecording *recording, const char *clock);

#endif							/* MLC_STORE_VARY_H */
