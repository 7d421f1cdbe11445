/*-------------------------------------------------------------------------
 *
 * queries/recording/plan/current_date.h
 *	  Computes current_date as now()::date.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_PLAN_CURRENT_DATE_H
#define MLC_PLAN_CURRENT_DATE_H

#include "postgres.h"

#include "executor/executor.h"

/* Returns a copy of the expression without current_date. */
extern Expr *mlc_current_date_replace(Expr *expr);

/* Starts the executor through "start", with expressions that are compiled without it. */
extern void mlc_current_date_start(ExecutorStart_hook_type start, QueryDesc *query, int flags);

#endif							/* MLC_PLAN_CURRENT_DATE_H */
