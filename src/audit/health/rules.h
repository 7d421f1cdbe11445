/*-------------------------------------------------------------------------
 *
 * audit/health/rules.h
 *	  Findings about rules that are incomplete.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_AUDIT_RULES_H
#define MLC_AUDIT_RULES_H

#include "postgres.h"

#include "audit/health/finding.h"
#include "model/rule.h"

/* A list of MlcHealthFinding, in the current context.  Waits for no table. */
extern List *mlc_rules_findings(void);

/* Has the rule the action "delete", while the database has no server to delete in? */
extern bool mlc_rules_lacks_any_server(const MlcRule *rule);

#endif							/* MLC_AUDIT_RULES_H */
