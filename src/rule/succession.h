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

/* Finds the rules that take over the keys of those that have gone. */
extern void mlc_succession_before_commit(void);
extern void mlc_succession_end(bool committed);

#endif							/* MLC_RULE_SUCCESSION_H */
