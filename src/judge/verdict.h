/*-------------------------------------------------------------------------
 *
 * judge/verdict.h
 *	  Finds out, while a load runs, whether its result may be cached.
 *
 * Each function refuses the open recordings that must not be.  Without one it
 * does nothing.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_JUDGE_VERDICT_H
#define MLC_JUDGE_VERDICT_H

#include "postgres.h"

#include "depend/recording.h"
#include "executor/execdesc.h"
#include "nodes/parsenodes.h"
#include "storage/lockdefs.h"
#include "utils/relcache.h"

/* Before a session makes a plan that a load may run. */
extern void mlc_verdict_prepare(void);

/*
 * Opens a recording for a key that has been made already.  Its statements must take their
 * snapshots after this.  It is closed at the latest when its transaction ends or its savepoint
 * is rolled back.
 */
extern MlcRecording *mlc_verdict_begin(void);

/* The load has run.  Returns why it must not be cached, in the current context, or NULL. */
extern const MlcReason *mlc_verdict_finish(MlcRecording *recording);

/* The load is about to plan a query, or to start a plan. */
extern void mlc_verdict_planning(Query *query, const char *text);
extern void mlc_verdict_starting(QueryDesc *desc);

/* The load is about to run a utility statement, at any depth. */
extern void mlc_verdict_utility(Node *statement);

/* The load makes a value of this type from this text, which may be "now" or NULL. */
extern void mlc_verdict_input(Oid type, const char *input);

/* Does it need a watch, and have none? */
extern bool mlc_verdict_is_unwatched(Relation relation);

/* Why even a watch would not help, or MLC_WHY_NONE.  The reason takes the relation's name. */
extern MlcReasonCode mlc_verdict_relation(Relation relation, LOCKMODE lock);

#endif							/* MLC_JUDGE_VERDICT_H */
