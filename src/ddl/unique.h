/*-------------------------------------------------------------------------
 *
 * ddl/unique.h
 *	  The unique index that makes a key one row's.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DDL_UNIQUE_H
#define MLC_DDL_UNIQUE_H

#include "postgres.h"

#include "rule/rule.h"

/* Does a unique index make a key of these columns one row's? */
extern bool mlc_unique_covers(Relation relation, const AttrNumber *attnums,
							  int n);

/* Does a unique index cover the rule's key?  The second is also true if the rule needs none. */
extern bool mlc_unique_has_index(MlcRule *rule);
extern bool mlc_unique_is_kept(MlcRule *rule);

/*
 * An index is about to be dropped.  ERROR 2BP01, at once or before the
 * transaction commits, where a rule is left without.
 */
extern void mlc_unique_index_dropped(Oid indexid, int dropflags);

/* At each event of the transaction.  Raises if it is about to commit such a loss. */
extern void mlc_unique_xact_event(bool committing);

/* The key of a rule has come to be another column; that is checked at the commit, too. */
extern void mlc_unique_key_changed(Oid relid);

#endif							/* MLC_DDL_UNIQUE_H */
