/*-------------------------------------------------------------------------
 *
 * record/plan.h
 *	  Turns what the executor reads under a recording into tags.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_RECORD_PLAN_H
#define MLC_RECORD_PLAN_H

#include "postgres.h"

/* Installs the executor's hook.  From _PG_init only. */
extern void mlc_record_plan_init(void);

#endif							/* MLC_RECORD_PLAN_H */
