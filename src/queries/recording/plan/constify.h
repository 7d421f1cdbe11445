/*-------------------------------------------------------------------------
 *
 * queries/recording/plan/constify.h
 *	  Puts constants in place of what is fixed for one run of a statement.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_PLAN_CONSTIFY_H
#define MLC_PLAN_CONSTIFY_H

#include "postgres.h"

#include "nodes/execnodes.h"

/* What is known to be fixed for one run of a statement. */
typedef struct MlcConstifier
{
	EState	   *estate;
	Bitmapset  *params;			/* PARAM_EXEC ids that keep one value */
	List	   *initplans;		/* the PlanStates that set them */
	List	   *expressions;	/* fixed expressions that were computed */
	List	   *values;			/* for each a Const, or NULL if that failed */
	bool		path_overridden;	/* a SET clause has set search_path */
	bool		settings_overridden;	/* or another keyed setting */
} MlcConstifier;

/*
 * Returns a constifier for a plan whose executor has started.  All functions here allocate in
 * the current context.
 */
extern MlcConstifier *mlc_constify_create(PlanState *root);

/* Does the node depend only on fixed parameters, so that every rescan gives the same rows? */
extern bool mlc_constify_is_fixed_node(const MlcConstifier *constifier, const PlanState *node);

/*
 * Copies an expression of a scan that has run, so that any session with the load's key can
 * compute the copy from a row alone.  Its Vars have varno 1, as in pg_index.  Returns NULL if
 * that cannot be done, or if "expr" is NULL.
 */
extern Expr *mlc_constify_reduce(MlcConstifier *constifier, ScanState *scan, Expr *expr);

/* Returns the constant that mlc_constify_reduce() makes of the whole expression, or NULL. */
extern Const *mlc_constify_constant(MlcConstifier *constifier, ScanState *scan, Expr *expr);

/* Does the expression consist only of columns, constants and pure functions? */
extern bool mlc_constify_is_pure(MlcConstifier *constifier, Expr *expr);

#endif							/* MLC_PLAN_CONSTIFY_H */
