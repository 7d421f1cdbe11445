/*-------------------------------------------------------------------------
 *
 * ddl/open_writers.h
 *	  Transactions that have written to a table when DDL gives its rows another meaning.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DDL_OPEN_WRITERS_H
#define MLC_DDL_OPEN_WRITERS_H

#include "postgres.h"

#include "rule/rule.h"

/* Before the commit of DDL that has changed a function or type by which the rule reads rows. */
extern void mlc_open_writers_note(const MlcRule *rule);

/*
 * Has the commit wait for the writers of the rule's table and lock them out, so that no
 * transaction writes across it.  Until then they go on.
 */
extern void mlc_open_writers_exclude(const MlcRule *rule);

/*
 * Before the keys of a transaction with an xid go into WAL.  Announces what it has noted, and
 * purges the rules that others have changed since it began.  True if it has announced any.
 */
extern bool mlc_open_writers_before_commit(bool prepare);

/* Once a commit has sent its invalidation messages, or at any other end.  It cannot fail. */
extern void mlc_open_writers_end(void);

#endif							/* MLC_DDL_OPEN_WRITERS_H */
