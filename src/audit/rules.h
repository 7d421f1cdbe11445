/*-------------------------------------------------------------------------
 *
 * audit/rules.h
 *	  Findings about rules that are incomplete.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_AUDIT_RULES_H
#define MLC_AUDIT_RULES_H

#include "postgres.h"

#include "audit/finding.h"

/* A list of MlcHealthFinding, in the current context.  Waits for no table. */
extern List *mlc_rules_findings(void);

#endif							/* MLC_AUDIT_RULES_H */
