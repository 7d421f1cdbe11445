/*-------------------------------------------------------------------------
 *
 * store/vary.h
 *	  The settings in the key of an entry, and the clock in the entry itself.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_STORE_VARY_H
#define MLC_STORE_VARY_H

#include "postgres.h"

#include "depend/recording.h"
#include "lib/stringinfo.h"
#include "model/siphash.h"

/* What a finished load has taken from its session. */
typedef struct MlcVary
{
	MlcHash128	key;			/* under which its entry is to lie */
	StringInfoData list;		/* empty if that is the statement's own key */
	StringInfoData clock;		/* for mlc_vary_clock_holds(); empty if it has
								 * read none */
	List	   *names;			/* of all settings that it is known to have
								 * read */
} MlcVary;

/* Fills it in the current context, for the innermost recording.  Returns why that cannot be stored, or NULL. */
extern const MlcReason *mlc_vary_of_load(MlcVary *vary, const MlcRecording *recording, MlcHash128 key);

/* Makes vary->list a row of lists that an empty one ends, with some of these earlier ones or NULL. */
extern void mlc_vary_add_lists(MlcVary *vary, const char *earlier);
extern const char *mlc_vary_next_list(const char *list);

/* Adds this session's values for a list.  False, and leaves the key alone, if one cannot be computed. */
extern bool mlc_vary_key(MlcHash128 *key, const char *list);

/* Does this transaction get from the clock what the load got?  The bytes need no alignment. */
extern bool mlc_vary_clock_holds(const char *clock);

/* The names of the settings that count in a list, in the current context. */
extern List *mlc_vary_names(const char *list);

#endif							/* MLC_STORE_VARY_H */
