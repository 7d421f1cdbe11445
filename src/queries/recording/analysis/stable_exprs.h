/*-------------------------------------------------------------------------
 *
 * queries/recording/analysis/stable_exprs.h
 *	  Finds the expressions by which a load has read the clock and settings.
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

/* What one load has read.  The banner of stable_exprs.c explains "closed" and "passed". */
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
	MlcStableExprs *values;		/* where findings go */
	ParamListInfo params;		/* of the expressions, or NULL */

	/*
	 * Gets each largest expression of the clock, and returns true to leave it
	 * out.  May be NULL.
	 */
	bool		(*exempts) (Node *clock, void *arg);
	void	   *arg;			/* for exempts() */
	bool		used_params;	/* out: other parameters need another pass */
	List	   *subqueries;		/* see mlc_stable_see_through() */
} MlcStableSearch;

/*
 * Call for each init plan before the pass.  One that only computes from settings
 * then counts as a part of the expressions that use its result.
 */
extern void mlc_stable_see_through(MlcStableSearch *search, const SubPlan * subquery,
								   const Plan *plan);

/*
 * Tree walker, with an MlcStableSearch, that keeps the largest closed expressions
 * of the clock and of settings.  Returns true if it has given up.  Leaves garbage
 * in the current context.
 */
extern bool mlc_stable_find(Node *node, void *arg);

/* Is the keyword current_date, or another one for the time? */
extern bool mlc_stable_is_clock(const SQLValueFunction *keyword);

/* Depends on the whole value of this setting. */
extern void mlc_stable_add_setting(MlcStableExprs *values, const char *name);

/* Depends on the exact time of the transaction. */
extern void mlc_stable_add_now(MlcStableExprs *values);

/*
 * Makes a closed timestamp expression a passed clock: from now on a parameter with
 * its value stands for it.  Returns false if there is no room, or if the value
 * cannot be computed, is NULL, or is that of another passed clock.
 */
extern bool mlc_stable_pass(MlcStableExprs *values, Node *clock, ParamListInfo params);

/* Returns the passed clock that has this value, or NULL.  "value" may be NULL. */
extern Expr *mlc_stable_clock_of(const MlcStableExprs *values, const ParamExternData *value);

/* Returns the passed clock for which the node, if it is a parameter, stands; or NULL. */
extern Expr *mlc_stable_clock_in(const MlcStableExprs *values, const Node *node,
								 ParamListInfo params);

/* Depends on the exact values of all passed clocks, since one may have been used unseen. */
extern void mlc_stable_add_passed(MlcStableExprs *values);

/*
 * Returns a copy, in the current context, that depends on whole settings in place
 * of the expressions over them.  The copy shares nodes with the original.
 */
extern MlcStableExprs mlc_stable_whole_settings(const MlcStableExprs *values);

/* The names of the whole settings as strings.  Sets any_name if one cannot be computed. */
extern List *mlc_stable_setting_names(MlcStableExprs *values);

/* Serializes closed expressions without their locations, in the current context. */
extern char *mlc_stable_text(List *expressions);

/*
 * Computes the expressions of a text from mlc_stable_text() in the sandbox, and
 * appends the bytes of their values.  Returns false, and appends nothing, if that
 * fails.
 */
extern bool mlc_stable_compute(const char *text, StringInfo results);

/* A copy of an expression of the clock without its parameters, or NULL if it is not closed. */
extern Expr *mlc_stable_closed(MlcStableExprs *values, Node *clock, ParamListInfo params);

/* The value of an external parameter, which may lie in "space", or NULL if it is not known. */
extern const ParamExternData *mlc_stable_param(const Param *param, ParamListInfo params,
											   ParamExternData *space);

/* Returns a Const with this value, and with the type, typmod and collation of "like". */
extern Const *mlc_stable_constant(Node *like, Datum value, bool isnull);

#endif							/* MLC_ANALYSIS_STABLE_EXPRS_H */
