/*-------------------------------------------------------------------------
 *
 * ddl/follow.h
 *	  Moves a rule to the table that has taken the name of its own.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DDL_FOLLOW_H
#define MLC_DDL_FOLLOW_H

#include "postgres.h"

#include "nodes/parsenodes.h"

/*
 * Has the commit look for rules that are to follow.  It warns of a rule that does not fit only if
 * the transaction has used that table, or with tell_all.
 */
extern void mlc_follow_note(bool tell_all);

/* Moves the rules before a commit, or with false forgets the note. */
extern void mlc_follow_xact_event(bool committing);

/* A transaction that attaches cannot be prepared, so its rules move at the end of COMMIT PREPARED. */
extern void mlc_follow_after_prepared(void);

/* Before any utility statement.  If it restores rules, those that have only followed make way for them. */
extern void mlc_follow_before_restore(const Node *statement);

/*
 * Before ALTER TABLE.  A rule that has only followed refuses no change of its columns.  It steps aside,
 * and returns with the first commit after which it fits.
 */
extern void mlc_follow_before_alter(AlterTableStmt *alter);

/*
 * For detach() of a key or tag, or with NULL of all rules.  Forgets those that wait for this table to
 * fit, and returns how many.
 */
extern int	mlc_follow_forget(Oid relid, const char *name);

/* Likewise removes the rules that have left this table, if they have only followed.  Returns how many have left it. */
extern int	mlc_follow_detach_departed(Oid relid, const char *name);

#endif							/* MLC_DDL_FOLLOW_H */
