/*-------------------------------------------------------------------------
 *
 * ddl/columns.h
 *	  Has the key, tag and columns of a rule follow DDL on these columns.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DDL_COLUMNS_H
#define MLC_DDL_COLUMNS_H

#include "postgres.h"

#include "ddl/altered.h"
#include "rule/rule.h"

/*
 * Before a column of the rule's table is dropped.  Raises 2BP01 if the rule needs it; for
 * a column of the key, only if the name is missing at the commit.
 */
extern void mlc_columns_dropping(const MlcRule *rule, const char *name);
extern void mlc_columns_xact_event(bool committing);

/* Has this transaction dropped a column of the key, and not replaced it yet? */
extern bool mlc_columns_key_is_missing(const MlcRule *rule);

/* After a statement.  A rule that cannot follow is left as it is, to be refused. */
extern void mlc_columns_follow(const MlcAltered *table);

#endif							/* MLC_DDL_COLUMNS_H */
