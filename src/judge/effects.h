/*-------------------------------------------------------------------------
 *
 * judge/effects.h
 *	  What a statement does to its session, and a hit would skip.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_JUDGE_EFFECTS_H
#define MLC_JUDGE_EFFECTS_H

#include "postgres.h"

#include "nodes/pg_list.h"

typedef struct MlcEffects
{
	ErrorContextCallback messages;
	bool		runs_code;		/* only then are cursors compared */
	List	   *cursors;		/* the names of those that were open before */
} MlcEffects;

/*
 * Around the run of a load's statement.  If that sends the client a message, or opens or
 * closes a cursor, the open recordings are refused.  An error needs no call of the second.
 */
extern void mlc_effects_begin(MlcEffects *effects);
extern void mlc_effects_end(MlcEffects *effects);

/* Only watches messages and errors, until the caller restores error_context_stack. */
extern void mlc_effects_listen(ErrorContextCallback *messages);

/* Has this cursor its rows stored, so that it returns them without the executor?  NULL: has any? */
extern bool mlc_effects_is_held(const char *cursor);

#endif							/* MLC_JUDGE_EFFECTS_H */
