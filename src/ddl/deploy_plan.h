/*-------------------------------------------------------------------------
 *
 * ddl/deploy_plan.h
 *	  Compares a file of rules with the stored ones, and checks the changes.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DDL_DEPLOY_PLAN_H
#define MLC_DDL_DEPLOY_PLAN_H

#include "postgres.h"

#include "ddl/deploy_step.h"

/*
 * Returns a step for each entry of the file, and for each other rule of the current role, in the order
 * in which they are to be taken.  Raises an error for a mistake in the file.  Keeps no lock on a table.
 * Without prune, a rule that the file lacks is detached only with moves_keys (ddl/deploy_extra.h).
 */
extern List *mlc_deploy_plan(Jsonb *file, bool prune, bool moves_keys);

/* Does the step change a rule? */
static inline bool
mlc_deploy_step_changes(const MlcDeployStep *step)
{
	return step->change != MLC_DEPLOY_KEEP && step->change != MLC_DEPLOY_EXTRA;
}

/*
 * Sorts the steps that have work to do into lists whose rules share their keys.  Those that detach
 * come first, since that frees templates.
 */
extern List *mlc_deploy_groups(List *steps);

/*
 * Orders a group for a commit after each step, so that its keys always have a rule if that is possible.
 * Returns NIL if in between they would show what neither the old rules nor the new ones show, or a
 * table would lack its merge rules.
 */
extern List *mlc_deploy_attach_first(List *group);

/* Warns of what the plan does, or leaves as it is, that the file's author may not mean. */
extern void mlc_deploy_warn(List *steps);

#endif							/* MLC_DDL_DEPLOY_PLAN_H */
