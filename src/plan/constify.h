/*-------------------------------------------------------------------------
 *
 * plan/constify.h
 *	  Puts constants in place of what is fixed for one run of a statement.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_PLAN_CONSTIFY_H
#define MLC_PLAN_CONSTIFY_H

#include "postgres.h"

#include "nodes/execnodes.h"

typedef struct MlcConstifier
{
	EState	   *estate;
	Bitmapset  *params;			/* those of the executor that have one value
								 * for the whole run */
	List	   *initplans;		/* the PlanStates that set them */
	List	   *expressions;	/* that were computed */
	List	   *values;			/* for each a Const, or NULL */
	bool		own_path;		/* a function has set search_path */
	bool		own_settings;	/* or another setting that can change a result */
} MlcConstifier;

/* For a plan that has started.  All functions here allocate in the current context. */
extern MlcConstifier *mlc_constify_create(PlanState *root);

/* Does every pass of this node give the same rows? */
extern bool mlc_constify_is_node(const MlcConstifier *fixed, const PlanState *node);

/*
 * Copies an expression of a scan that has run, so that any reader with the load's key can compute
 * it from a row alone.  NULL for NULL, or if that cannot be done.
 *  It refers to the table as pg_index does.
 */
extern Expr *mlc_constify_reduce(MlcConstifier *fixed, ScanState * scan, Expr *expr);

/* The same, but NULL unless the whole expression becomes one constant. */
extern Const *mlc_constify_constant(MlcConstifier *fixed, ScanState * scan, Expr *expr);

/* Has it only columns, constants and pure functions? */
extern bool mlc_constify_is_pure(MlcConstifier *fixed, Expr *expr);

#endif							/* MLC_PLAN_CONSTIFY_H */
