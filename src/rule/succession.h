/*-------------------------------------------------------------------------
 *
 * rule/succession.h
 *	  Keys that pass from one rule to another.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_RULE_SUCCESSION_H
#define MLC_RULE_SUCCESSION_H

#include "postgres.h"

#include "rule/rule.h"

/* Notes that this transaction removes the rule. */
extern void mlc_succession_rule_gone(const MlcRule *rule);

/* Notes that this transaction stores a rule, or changes what its loader reads. */
extern void mlc_succession_rule_stored(const MlcRule *rule);

/* May this server still hold, under the rule's keys, what was not the rule's? */
extern bool mlc_succession_is_pending(const MlcRule *rule, Oid serverid);

/* From _PG_init only. */
extern void mlc_succession_init(void);

#endif							/* MLC_RULE_SUCCESSION_H */
