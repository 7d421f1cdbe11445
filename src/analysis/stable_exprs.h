/*-------------------------------------------------------------------------
 *
 * analysis/stable_exprs.h
 *	  What a load has taken from the clock and from settings, as expressions that a reader can compute.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_ANALYSIS_STABLE_EXPRS_H
#define MLC_ANALYSIS_STABLE_EXPRS_H

#include "postgres.h"

#include "lib/stringinfo.h"
#include "nodes/params.h"
#include "nodes/plannodes.h"
#include "nodes/primnodes.h"

typedef struct MlcStableExprs
{
	MemoryContext context;		/* of the lists */
	List	   *clocks;			/* expressions that read only the clock */
	List	   *settings;		/* those that read settings, and perhaps the
								 * clock */
	List	   *names;			/* those that give the name of a setting whose
								 * whole value counts */
	bool		any_name;		/* one such name is unknown */
	List	   *passed;			/* clocks that count only where a parameter
								 * has their value */
	bool		(*gives_up) (void); /* true ends a search early; may be NULL */
} MlcStableExprs;

/* One pass over expressions. */
typedef struct MlcStableSearch
{
	MlcStableExprs *values;
	ParamListInfo params;		/* or NULL */

	/*
	 * Gets each largest expression of the clock, and returns true to leave it
	 * out.  May be NULL.
	 */
	bool		(*exempts) (Node *clock, void *arg);
	void	   *arg;
	bool		used_params;	/* so other parameters need another pass */
	List	   *subqueries;		/* see mlc_stable_see_through() */
} MlcStableSearch;

/* Before the pass: if this init plan only computes from settings, it counts where its result is used. */
extern void mlc_stable_see_through(MlcStableSearch *search, const SubPlan * subquery, const Plan *plan);

/* A walker that takes an MlcStableSearch.  Leaves garbage in the current context. */
extern bool mlc_stable_find(Node *node, void *arg);

/* Is it current_date, or another keyword for the time? */
extern bool mlc_stable_is_clock(const SQLValueFunction *keyword);

/* The whole value of this setting counts, or the exact time of the transaction. */
extern void mlc_stable_add_name(MlcStableExprs *values, const char *name);
extern void mlc_stable_add_now(MlcStableExprs *values);

/* From now on a parameter that has the time of this expression stands for it.  False if that cannot be. */
extern bool mlc_stable_pass(MlcStableExprs *values, Node *clock, ParamListInfo params);

/* The expression for which a value or a node stands, or NULL. */
extern Expr *mlc_stable_clock_of(const MlcStableExprs *values, const ParamExternData *value);
extern Expr *mlc_stable_clock_in(const MlcStableExprs *values, const Node *node, ParamListInfo params);

/* Such a parameter may have been used unseen, so their exact times count. */
extern void mlc_stable_add_passed(MlcStableExprs *values);

/* Returns values in the current context that have whole settings in place of the expressions of them. */
extern MlcStableExprs mlc_stable_whole(const MlcStableExprs *values);

/* The names of the whole settings as strings.  Sets any_name if one cannot be computed. */
extern List *mlc_stable_names(MlcStableExprs *values);

/* A list of closed expressions as a text, which is the same wherever they stood. */
extern char *mlc_stable_text(List *expressions);

/* Appends the bytes of their results in this session.  False if one raises an error. */
extern bool mlc_stable_compute(const char *text, StringInfo results);

/* A copy of an expression of the clock without its parameters, or NULL if it is not closed. */
extern Expr *mlc_stable_closed(MlcStableExprs *values, Node *clock, ParamListInfo params);

/* The value of an external parameter, which may lie in "space", or NULL if it is not known. */
extern const ParamExternData *mlc_stable_param(const Param *param, ParamListInfo params, ParamExternData *space);

/* A value of an expression's type as a Const. */
extern Const *mlc_stable_constant(Node *like, Datum value, bool isnull);

#endif							/* MLC_ANALYSIS_STABLE_EXPRS_H */
