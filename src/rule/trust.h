/*-------------------------------------------------------------------------
 *
 * rule/trust.h
 *	  Whether the owner of a server may see what is sent there.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_RULE_TRUST_H
#define MLC_RULE_TRUST_H

#include "postgres.h"

#include "rule/uses.h"

/* Moves whenever mlc_trust_missing_grant() may have another answer. */
extern uint64 mlc_trust_changes;

/*
 * The statement without which the server's owner may not read what some rule sends
 * there, or NULL.  While there is one the server is barred: nobody uses it.
 */
extern char *mlc_trust_missing_grant(Oid serverid);

/* Raises 42501 if the rule bars the server. */
extern void mlc_trust_check_rule(Oid serverid, const MlcRule *rule);

/* Raises 42501 if a server of the current role would be barred from the start. */
extern void mlc_trust_check_creator(void);

/* May the server have the current role's result of a query that uses this? */
extern bool mlc_trust_may_hold(Oid serverid, const MlcUses *uses);

/* A row of this system cache has changed, which may have to do with rights. */
extern void mlc_trust_invalidated(int cache);

#endif							/* MLC_RULE_TRUST_H */
