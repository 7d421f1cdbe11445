/*-------------------------------------------------------------------------
 *
 * queries/recording/judge/verdict.h
 *	  Finds out, while a load runs, whether its result may be cached.
 *
 * A finding raises no error.  The load runs on, and its recording keeps the
 * refusal.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_JUDGE_VERDICT_H
#define MLC_JUDGE_VERDICT_H

#include "postgres.h"

#include "executor/execdesc.h"
#include "nodes/parsenodes.h"
#include "queries/recording/depend/recording.h"
#include "storage/lockdefs.h"
#include "utils/relcache.h"

/*
 * Turns on plan notes and the PL/pgSQL plugin for the rest of the session.  Call
 * before making a plan that a load may run.
 */
extern void mlc_verdict_prepare(void);

/*
 * Opens and returns a recording for a key that has been made already.  The load's
 * statements must take their snapshots after this.  The recording is closed at the
 * latest when its transaction ends or its savepoint is rolled back.
 */
extern MlcRecording *mlc_verdict_begin(void);

/*
 * Makes the last checks after the load has run.  Returns why the result must not be
 * cached, in the current context, or NULL.  The recording stays open.
 */
extern const MlcReason *mlc_verdict_finish(MlcRecording *recording);

/* Before a query is planned: refuses the open recordings if it writes or locks rows. */
extern void mlc_verdict_planning(Query *query, const char *text);

/* Before a plan starts: judges its relations and expressions.  Needs a recording. */
extern void mlc_verdict_starting(QueryDesc *desc);

/*
 * Judges a utility statement that is about to run, at any depth.  Needs no
 * recording, and may be called in an aborted transaction.
 */
extern void mlc_verdict_utility(Node *statement);

/*
 * Notes a read of the clock if "input" is a text such as "now" and the type holds a
 * date or time.  Does nothing for a NULL input, or without a recording.
 */
extern void mlc_verdict_input(Oid type, const char *input);

/* Would a read set need a watch on this relation, which has none? */
extern bool mlc_verdict_is_unwatched(Relation relation);

/*
 * Returns why a relation that is used under this lock keeps a result from being
 * cached, watched or not, or MLC_WHY_NONE.  The reason takes the relation's name.
 */
extern MlcReasonCode mlc_verdict_relation(Relation relation, LOCKMODE lock);

/* The name of a relation for a reason, with its schema unless the search path finds it. */
extern const char *mlc_verdict_relation_name(Relation relation);

#endif							/* MLC_JUDGE_VERDICT_H */
