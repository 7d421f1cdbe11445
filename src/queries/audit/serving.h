/*-------------------------------------------------------------------------
 *
 * queries/audit/serving.h
 *	  Findings about the result cache: what keeps it from serving, or from paying.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_AUDIT_SERVING_H
#define MLC_AUDIT_SERVING_H

#include "postgres.h"

#include "audit/health/finding.h"
#include "audit/health/history.h"
#include "audit/health/totals.h"

/* Both return MlcHealthFindings.  This one reads only shared memory; the history may be NULL. */
extern List *mlc_serving_findings(Oid dbid, MlcHistory *history);

/* The settings of this session under which the result cache, if it is on, cannot work. */
extern List *mlc_serving_settings(void);

/* Fills in the result cache's part of a database's totals. */
extern void mlc_serving_totals(Oid dbid, MlcTotals *totals);

#endif							/* MLC_AUDIT_SERVING_H */
