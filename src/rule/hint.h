/*-------------------------------------------------------------------------
 *
 * rule/hint.h
 *	  Tables and rules as the statements in hints have to spell them.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_RULE_HINT_H
#define MLC_RULE_HINT_H

#include "postgres.h"

#include "rule/rule.h"

/* The table's name, quoted and with its schema, so that any search_path finds it. */
extern char *mlc_hint_table(Oid relid);

/* The same as a string constant, for an argument of type regclass. */
extern char *mlc_hint_regclass(Oid relid);

/* The statement that removes the rule, or the document that it belongs to. */
extern char *mlc_hint_detach(const MlcRule *rule);

/* The same as the end of a finding's advice, with the condition under which it is safe. */
extern char *mlc_hint_detach_if_unused(const MlcRule *rule);

/* An SQL comment, to follow a statement that detaches a rule with merge rules. */
#define MLC_HINT_ATTACH_AGAIN " -- and attach again in the same transaction, since merge() and other sites need the merge rules"

#endif							/* MLC_RULE_HINT_H */
