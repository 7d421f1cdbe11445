/*-------------------------------------------------------------------------
 *
 * rule/unconfirmed.h
 *	  Which rules wait for a confirmation before they purge a Redis.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_RULE_UNCONFIRMED_H
#define MLC_RULE_UNCONFIRMED_H

#include "postgres.h"

#include "model/rule.h"
#include "nodes/pg_list.h"

/* The names of the servers on which a rule is held now, even under a historic snapshot. */
extern List *mlc_unconfirmed_servers(int32 rule);

/* Is it held on a server that it goes to?  A hold on another only spares that server the rule's last purge. */
extern bool mlc_unconfirmed_is_held(const MlcRule *rule);
extern bool mlc_unconfirmed_on(int32 rule, const char *server);

/* Holds a rule for a reason, which is a sentence.  A NULL reason releases it. */
extern void mlc_unconfirmed_set(int32 rule, const char *server, const char *reason);

/* For warnings and findings: what a hold means, and how it is ended. */
extern char *mlc_unconfirmed_detail(const char *reason);
extern char *mlc_unconfirmed_advice(const char *key);

#endif							/* MLC_RULE_UNCONFIRMED_H */
