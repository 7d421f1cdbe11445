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

/* Sets the type of one column, and what its spellings depend on. */
extern void mlc_template_set_type(MlcTemplate *template, int column, Oid type, bool takes_null);

/*
 * Does a column count as nullable where that is not known?  A single one is mostly an id, and
 * 'user_{id}' must not take "user_".  Among several, one is often optional, such as a page.
 */
extern bool mlc_template_presumes_nulls(const MlcTemplate *template);

/*
 * Sets the types from a relation, or "untyped" if it lacks a column.  In a verbatim template,
 * {a|b} becomes a list unless the relation has such a column.  Takes no lock on it.
 */
extern void mlc_template_set_types(MlcTemplate *template, Oid relid);

/* Parses a template that a user has written.  Raises 42601 if it does not suit the action. */
extern MlcTemplate *mlc_template_parse(const char *key, bool verbatim);

/*
 * Once the types are set: raises 42601 unless it is clear where each value ends.  A verbatim
 * template needs only some text of its own, and lists that are short.  key is its text.
 */
extern void mlc_template_check(const MlcTemplate *template, const char *key);

#endif							/* MLC_RULE_TEMPLATE_H */
