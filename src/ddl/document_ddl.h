/*-------------------------------------------------------------------------
 *
 * ddl/document_ddl.h
 *	  Keeps documents right when DDL changes what their queries use.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DDL_DOCUMENT_DDL_H
#define MLC_DDL_DOCUMENT_DDL_H

#include "postgres.h"

#include "commands/event_trigger.h"

/*
 * For the events ddl_command_end and sql_drop.  Raises, and so refuses the
 * command, where a query can no longer be followed.
 */
extern void mlc_document_on_ddl(EventTriggerData *event);

/*
 * After any DDL statement but a subcommand.  Only the event triggers can tell which documents it
 * concerns.  If they cannot fire, this purges all, leaves them to the monitor, and warns.
 */
extern void mlc_document_after_ddl(Node *stmt);

/* The table, if the statement locks it exclusively and then has its documents parsed. */
extern Oid	mlc_document_migrated_table(Node *node);

/* Empties all documents if their results can depend on the setting. */
extern void mlc_document_after_setting(const AlterDatabaseSetStmt * stmt);

/*
 * Before a statement that their views would stop, the first empties the views of
 * these rules.  The second takes its result when the statement is over.
 */
extern List *mlc_document_step_aside(List *rules, bool adds_column);
extern void mlc_document_put_back(List *all);

/*
 * Finishes what a migration could not wait for, and looks for drift in what an older
 * dump has brought.  It takes one document, in a transaction of its own, and queues briefly
 * for its tables.  True if it is to be called again at once.  While tables stay in use, it lets
 * more and more calls pass.
 */
extern bool mlc_document_catch_up(void);

/*
 * Gives documents to the owners of their tables, retries failed analyses, and finishes what was
 * left to the monitor.  Returns for how many documents it has done the last.  With one_table it
 * locks out the writers of one table at most, and warns of the documents that need more.
 */
extern int	mlc_document_repair(bool one_table);

#endif							/* MLC_DDL_DOCUMENT_DDL_H */
