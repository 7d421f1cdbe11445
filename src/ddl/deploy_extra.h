/*-------------------------------------------------------------------------
 *
 * ddl/deploy_extra.h
 *	  Decides about the rules that a file lacks, if they are in an entry's way.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DDL_DEPLOY_EXTRA_H
#define MLC_DDL_DEPLOY_EXTRA_H

#include "postgres.h"

#include "ddl/deploy_step.h"

/*
 * Takes the steps of a file, and those of the other rules.  Turns each extra rule that is in an entry's
 * way into a step that detaches it, or raises 55000.  Without moves_keys it detaches nothing.
 */
extern void mlc_deploy_extra_resolve(List *listed, List *unlisted, bool moves_keys);

/* Takes all steps of a plan.  Raises 55000 if they would leave a shared key to another table's rows. */
extern void mlc_deploy_extra_check_heirs(List *steps);

/* Could two rules with these options not have the same keys? */
extern bool mlc_deploy_extra_conflicts(const MlcFileEntry *a, const MlcFileEntry *b);

#endif							/* MLC_DDL_DEPLOY_EXTRA_H */
