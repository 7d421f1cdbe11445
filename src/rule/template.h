/*-------------------------------------------------------------------------
 *
 * rule/template.h
 *	  Gives a key template the types of its columns.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_RULE_TEMPLATE_H
#define MLC_RULE_TEMPLATE_H

#include "postgres.h"

#include "model/key.h"

/* Do values go into the keys of a rule with this action as they are? */
static inline bool
mlc_template_is_verbatim(const char *action)
{
	return action && strcmp(action, "delete") == 0;
}

/* The type in a key of a column that has this type or domain. */
extern MlcKeyType mlc_template_type(Oid type);

/* Sets the types from a relation, or "untyped" if it lacks a column.  Takes no lock on it. */
extern void mlc_template_set_types(MlcTemplate *template, Oid relid);

/* Raises 42601 unless it is clear where each value ends.  key is the template's text. */
extern void mlc_template_check_delimited(const MlcTemplate *template, const char *key);

#endif							/* MLC_RULE_TEMPLATE_H */
