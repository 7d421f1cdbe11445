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

#include "ddl/rule_file.h"
#include "nodes/bitmapset.h"

typedef enum MlcDeployChange
{
	MLC_DEPLOY_KEEP,
	MLC_DEPLOY_EXTRA,
	MLC_DEPLOY_ATTACH,
	MLC_DEPLOY_ALTER,
	MLC_DEPLOY_DETACH
} MlcDeployChange;

typedef struct MlcDeployStep
{
	MlcDeployChange change;
	MlcFileEntry *entry;		/* of the file, or else the stored rule */
	MlcFileEntry *stored;		/* the rule that the entry stands for, or NULL */
	int			age;			/* of either stored rule: 1 for the newest, 0
								 * for none */
	Bitmapset  *differing;		/* its fields */
	ErrorData  *unfit;			/* why a kept loader or filter cannot be
								 * parsed any more, or NULL */
	bool		has_former_names;	/* of its table or columns, which the
									 * entry no longer uses */
} MlcDeployStep;

/*
 * Returns a step for each entry of the file, and for each other rule of the current role, in the order
 * in which they are to be taken.  Raises an error for a mistake in the file.  Keeps no lock on a table.
 * With moves_keys, a new entry replaces a rule that the file lacks and that would load its keys.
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

/* Warns of what the plan does, or leaves as it is, that the file's author may not mean. */
extern void mlc_deploy_warn(List *steps);

#endif							/* MLC_DDL_DEPLOY_PLAN_H */
