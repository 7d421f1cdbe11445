/*-------------------------------------------------------------------------
 *
 * queries/audit/statements.h
 *	  Compares entries of the result cache with what their statements give now.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_AUDIT_STATEMENTS_H
#define MLC_AUDIT_STATEMENTS_H

#include "postgres.h"

#include "audit/compare/recheck.h"

/* Audits the sampled statements that read the relation.  Returns how many could not be run. */
extern int64 mlc_audit_statements(MlcAudit *audit, Oid relid, bool repair);

#endif							/* MLC_AUDIT_STATEMENTS_H */
