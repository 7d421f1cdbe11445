/*-------------------------------------------------------------------------
 *
 * audit/health/paced.h
 *	  The monitor's checks that cost too much for every second.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_AUDIT_PACED_H
#define MLC_AUDIT_PACED_H

#include "postgres.h"

#include "audit/health/history.h"
#include "nodes/pg_list.h"

/*
 * Runs the checks that are due, and returns the latest findings (MlcHealthFinding) of all.  They last
 * until the next call.  tick is the ms between two calls.  In a transaction, with current SQL objects.
 */
extern List *mlc_paced_findings(const MlcHistory *history, int tick);

/* Makes all checks due. */
extern void mlc_paced_hurry(void);

#endif							/* MLC_AUDIT_PACED_H */
