/*-------------------------------------------------------------------------
 *
 * queries/audit/results.h
 *	  Compares entries of mlcache.query() with what their queries give now.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_AUDIT_RESULTS_H
#define MLC_AUDIT_RESULTS_H

#include "postgres.h"

#include "audit/compare/recheck.h"

/*
 * Audits the sampled entries that may have read this relation.  Findings have no
 * rule.  Returns how many were cached and could not be run again.  Otherwise like
 * mlc_audit_rule().
 */
extern int64 mlc_audit_results(MlcAudit *audit, Oid relid);

#endif							/* MLC_AUDIT_RESULTS_H */
