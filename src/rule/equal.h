/*-------------------------------------------------------------------------
 *
 * rule/equal.h
 *	  Compares a column of a key by the equality of its own type.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_RULE_EQUAL_H
#define MLC_RULE_EQUAL_H

#include "postgres.h"

#include "rule/rule.h"

/*
 * Appends the condition that a column of the rule's template, in the table
 * called r, equals an expression of the column's type or of its base type.  The
 * current user must be the one who will parse the query.
 */
extern void mlc_equal_append(const MlcRule *rule, int column, const char *value,
							 StringInfo query);

/* Has every value of the type one text, so that "=" means the same letters? */
extern bool mlc_equal_is_exact(Oid type, Oid collation);

/*
 * The length of a char(n), the decimal places of a numeric(p, s), 0 for an exact type, or else -1.
 * Equal values of one width have the same text, if their collation is deterministic.
 */
extern int	mlc_equal_width(Oid type, int32 typmod);

#endif							/* MLC_RULE_EQUAL_H */
