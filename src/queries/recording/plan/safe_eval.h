/*-------------------------------------------------------------------------
 *
 * queries/recording/plan/safe_eval.h
 *	  What the recorder may compute although the plan has not.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_PLAN_SAFE_EVAL_H
#define MLC_PLAN_SAFE_EVAL_H

#include "postgres.h"

#include "nodes/execnodes.h"

/* Would evaluating the expression now raise no error, and run no code of users? */
extern bool mlc_safe_eval_expression(EState *estate, Expr *expr);

/* Would fetching the node's remaining rows raise no error, and run no code of users? */
extern bool mlc_safe_eval_node(PlanState *node);

#endif							/* MLC_PLAN_SAFE_EVAL_H */
