/*-------------------------------------------------------------------------
 *
 * ddl/deploy_step.h
 *	  What a deploy does with one entry or stored rule.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DDL_DEPLOY_STEP_H
#define MLC_DDL_DEPLOY_STEP_H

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
	MlcFileEntry *successor;	/* the entry for which an extra rule makes
								 * way, or NULL */
	MlcFileEntry *next_merging; /* the entry that gives merge rules to the
								 * table of a rule that goes, or NULL */
	MlcRule    *draft;			/* what is attached or altered, or NULL */
	const char *group;			/* a pattern, the same for steps that are
								 * committed together */
	int			age;			/* of either stored rule: 1 for the newest, 0
								 * for none */
	Bitmapset  *differing;		/* its fields */
	ErrorData  *unfit;			/* why a kept loader or filter cannot be
								 * parsed any more, or NULL */
	bool		has_former_names;	/* of its table or columns, which the
									 * entry no longer uses */
} MlcDeployStep;

#endif							/* MLC_DDL_DEPLOY_STEP_H */
