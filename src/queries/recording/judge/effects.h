/*-------------------------------------------------------------------------
 *
 * queries/recording/judge/effects.h
 *	  What a statement does to its session, and a hit would skip.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_JUDGE_EFFECTS_H
#define MLC_JUDGE_EFFECTS_H

#include "postgres.h"

#include "nodes/pg_list.h"

/* The state between mlc_effects_begin() and mlc_effects_end(). */
typedef struct MlcEffects
{
	ErrorContextCallback messages;	/* our link in error_context_stack */
	bool		runs_code;		/* only then are cursors compared */
	List	   *cursors;		/* the names of those that were open before */
} MlcEffects;

/*
 * Call before a load's statement runs, under its recording.  From now on a message
 * to the client refuses the open recordings.
 */
extern void mlc_effects_begin(MlcEffects *effects);

/*
 * Call after the run, unless an error has ended it.  Stops listening, and refuses
 * the open recordings if the statement has opened or closed a cursor.
 */
extern void mlc_effects_end(MlcEffects *effects);

/* Only watches messages and errors, until the caller restores error_context_stack. */
extern void mlc_effects_listen(ErrorContextCallback *messages);

/*
 * Does this cursor return stored rows, without the executor?  NULL asks whether any
 * open cursor does.
 */
extern bool mlc_effects_is_held(const char *cursor);

#endif							/* MLC_JUDGE_EFFECTS_H */
