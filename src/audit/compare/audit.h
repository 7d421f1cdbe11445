/*-------------------------------------------------------------------------
 *
 * audit/compare/audit.h
 *	  Compares what is cached with the rows.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_AUDIT_AUDIT_H
#define MLC_AUDIT_AUDIT_H

#include "postgres.h"

#include "audit/compare/recheck.h"

/*
 * Audits one rule on all its servers.  In a transaction that has written
 * nothing; locks the table in ACCESS SHARE mode.  What is passed to report is
 * good during the call.  Raises 57014 when it is cancelled.  Any other error, such
 * as class 08 when a Redis is lost, ends only that server's part and is kept in audit->error.
 */
extern void mlc_audit_rule(MlcAudit *audit, MlcRule *rule);

/*
 * Audits what some names, of entries or guards on a server, stand for.  The
 * rule is the one that loads their keys.
 */
extern void mlc_audit_names(MlcAudit *audit, MlcRule *rule, MlcRemote *remote,
							MlcReply **names, int n);

/* Audits lines of L1, which are the rule's. */
extern void mlc_audit_l1(MlcAudit *audit, MlcRule *rule, MlcL1Copy *lines,
						 int n);

#endif							/* MLC_AUDIT_AUDIT_H */
