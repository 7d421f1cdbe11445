/*-------------------------------------------------------------------------
 *
 * queries/recording/judge/plan_notes.h
 *	  Notes how a plan was made, and judges whether a new session would make the same.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_JUDGE_PLAN_NOTES_H
#define MLC_JUDGE_PLAN_NOTES_H

#include "postgres.h"

#include "base/compat.h"
#include "optimizer/planner.h"
#include "parser/parse_node.h"

/* Does this session run loads?  Until then nothing is noted. */
extern bool mlc_plan_notes_wanted;

/* The innermost call of mlc_plan_notes_plan(), or NULL. */
extern struct MlcPlanning *mlc_plan_notes_planning;

/* How many calls of mlc_plan_notes_plan() have begun in this session. */
extern uintptr_t mlc_plan_notes_plannings;

/* Sets mlc_plan_notes_wanted. */
extern void mlc_plan_notes_want(void);

/*
 * Call after the analysis of a statement in a function, or of any statement under a
 * recording.  Attaches the parser's notes to a function's SELECT, and judges the
 * literals for a stamped load.
 */
extern void mlc_plan_notes_analyzed(const ParseState *state, Query *query);

/*
 * Calls "plan" for a SELECT that a load may run, and returns the plan with its
 * notes.  Needs mlc_plan_notes_wanted.
 */
extern PlannedStmt *mlc_plan_notes_plan(planner_hook_type plan, Query *query, const char *text,
										int options,
										ParamListInfo params MLC_PLAN_PARAMETER);

/*
 * Call before a function that is not built in runs during planning.  If the planner
 * is folding the call, notes or records it.  Needs mlc_plan_notes_planning.
 */
extern void mlc_plan_notes_call(Oid function);

/*
 * Returns a word in the plan that queries/recording/judge/observe.c may write, and that is 0 in a new
 * plan.  Returns NULL if the plan has no notes.
 */
extern uint32 *mlc_plan_notes_mark(const PlannedStmt *stmt);

/*
 * Call before a query runs for a user.  Drops each of the session's plans that may hold
 * the result of a call that is not truly immutable.  Needs mlc_plan_notes_wanted.
 */
extern void mlc_plan_notes_drop_doubtful(void);

/*
 * Refuses the load unless a new session would have made this plan, and adds the
 * tags of folded calls.  "traits" are the MLC_CLOSURE_ bits of the plan's objects.
 * Returns the Oids of the folded functions in C, for the caller to judge.  Needs a
 * recording.
 */
extern List *mlc_plan_notes_judge(const PlannedStmt *stmt, const char *text, int traits);

/* Call after the analysis of each query, once mlc_recording_was_used. */
extern void mlc_plan_notes_remember(const Query *query);

/*
 * May a load run this query's plan?  One that meets a plan without notes has it made
 * again.  "caches_results" says that the session uses the result cache.
 */
extern bool mlc_plan_notes_are_needed(const Query *query, const char *text, ParamListInfo params,
									  bool caches_results);

#endif							/* MLC_JUDGE_PLAN_NOTES_H */
