/*-------------------------------------------------------------------------
 *
 * audit/compare/verbatim.h
 *	  The audit of a rule with the action "delete".
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_AUDIT_VERBATIM_H
#define MLC_AUDIT_VERBATIM_H

#include "postgres.h"

#include "audit/compare/walk.h"

/* On all masters of a server.  older is as in MlcWalk. */
extern void mlc_verbatim_audit(MlcAudit *audit, MlcRule *rule, MlcLink *server, List *older);

/* For some names, if each key of the rule stands for one row.  They are too few for a vote. */
extern void mlc_verbatim_names(MlcWalk *walk, MlcReply **names, size_t n);

#endif							/* MLC_AUDIT_VERBATIM_H */
