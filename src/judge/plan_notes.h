/*-------------------------------------------------------------------------
 *
 * judge/plan_notes.h
 *	  Under which circumstances a plan was made, and whether a new session would make the same.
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

/* How many such calls have begun. */
extern uintptr_t mlc_plan_notes_plannings;

/* After the analysis of a statement in a function, or of any under a recording. */
extern void mlc_plan_notes_analyzed(const ParseState *state, Query *query);

/* In place of the planner, for a SELECT whose plan a load may run. */
extern PlannedStmt *mlc_plan_notes_plan(planner_hook_type plan, Query *query, const char *text, int options,
										ParamListInfo params MLC_PLAN_PARAMETER);

/* During that, a function that is not built in is about to be called. */
extern void mlc_plan_notes_call(Oid function);

/* A word that goes with the plan, for its observer.  It is 0 at first.  NULL if the plan has no notes. */
extern uint32 *mlc_plan_notes_mark(const PlannedStmt *stmt);

/*
 * Refuses the observed load unless a new session would have made this plan.  "traits" are those
 * of its objects (depend/object_closure.h).  Returns the Oids of the functions in C that the planner has called.
 */
extern List *mlc_plan_notes_judge(const PlannedStmt *stmt, const char *text, int traits);

#endif							/* MLC_JUDGE_PLAN_NOTES_H */
