/*-------------------------------------------------------------------------
 *
 * rule/match.h
 *	  From a key to the rule that loads it, and who may read it.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_RULE_MATCH_H
#define MLC_RULE_MATCH_H

#include "postgres.h"

#include "rule/rule.h"

/*
 * The rule that loads this key: of those whose templates give it, the oldest.
 * NULL if there is none.  Good until the end of the transaction.  Cost: one
 * hash probe for each length that a template's first literal has.
 */
extern MlcRule *mlc_match_key(const char *key, uint32 keylen);

/* The rules whose first literal the key begins with, the longest literal first. */
extern List *mlc_match_rules(const char *key);

/* The rules of tables that have the keys of this template and do not only delete, oldest first. */
extern List *mlc_match_sharers(const char *key, const MlcTemplate *template);

/* Has this database any rule, by key or by tag? */
extern bool mlc_match_any_rule(void);

/*
 * The oldest rule of this relation that caches whole rows by so many key
 * columns, checked by mlc_match_check(); NULL if there is none.  Good until the
 * end of the transaction.
 */
extern MlcRule *mlc_match_relation(Oid relid, int ncolumns);

/*
 * May the current role see what the rule caches?  ERROR 42501 if not: SELECT is
 * needed on the columns of the key and on those that the payload shows (with a
 * loader of its own, on all), and row security must not apply to it.  It also
 * needs USAGE on the table's schema.  False: there is no such rule.  Remembered
 * by rule and role, so that asking again costs next to nothing.
 */
extern bool mlc_match_check(int32 rule);

/* Can the role use the table's schema, and does no policy hide rows from it?  False if the table is gone. */
extern bool mlc_match_reaches_rows(Oid relid, Oid role);

/* May the current role read the rows whose values are in the rule's keys? */
extern bool mlc_match_shows_keys(const MlcRule *rule);

/* May this key or name of a lock hold values of rows that the current role may not read? */
extern bool mlc_match_hides_key(const char *key);

/*
 * For a caller that has found its rule gone.  A commit is visible a moment before
 * its invalidations arrive, so this has the next search read the catalog.
 */
extern void mlc_match_forget(void);

/* The rule that loads this key, checked like that.  Raises 42704 if there is none. */
extern MlcRule *mlc_match_require(const char *key, uint32 keylen);

#endif							/* MLC_RULE_MATCH_H */
