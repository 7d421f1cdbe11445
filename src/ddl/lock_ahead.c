/*-------------------------------------------------------------------------
 *
 * ddl/lock_ahead.c
 *	  Takes the locks that a migration needs for our sake, before it begins.
 *
 * A migration of a table changes the views of its documents.  If it renames, retypes or drops
 * what a query uses, that query has to be parsed again before the commit, which locks its other
 * tables for reading.  To wait for any of these with the table locked would stop the application,
 * or deadlock with it.  So if one is busy, the statement lets its table go, and gives way as our
 * own calls do (ddl/locks.c).
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "base/compat.h"
#include "base/dry_run.h"
#include "base/list.h"
#include "base/subxact.h"
#include "catalog/namespace.h"
#include "catalog/pg_class.h"
#include "ddl/document.h"
#include "ddl/document_ddl.h"
#include "ddl/holder.h"
#include "ddl/lock_ahead.h"
#include "ddl/locks.h"
#include "ddl/obstacles.h"
#include "miscadmin.h"
#include "rule/ended.h"
#include "rule/rule.h"
#include "storage/lmgr.h"
#include "utils/lsyscache.h"

static List *
add_document(List *locks, const MlcRule *document, bool with_reads)
{
	locks = mlc_locks_add(locks, document->relid, AccessExclusiveLock);
	return with_reads ? mlc_locks_add_reads(locks, document) : locks;
}

static List *
add_loaders(List *locks, List *functions)
{
	ListCell   *lc;

	foreach(lc, functions)
	{
		MlcBoundKind kind;
		MlcRule    *rule = mlc_bound_rule(lfirst_oid(lc), &kind);

		if (rule && kind == MLC_BOUND_LOADER)
			locks = mlc_locks_add_reads(locks, rule);
	}
	return locks;
}

/* For the documents and loaders that follow a table without being in the statement's way. */
static List *
add_followers(List *locks, Oid table, const Node *node)
{
	bool		renames = !IsA(node, AlterTableStmt);

	foreach_ptr(MlcRule, source, mlc_rule_of_table(table))
	{
		MlcRule    *rule = source->document ? mlc_rule_read(source->document) : NULL;

		if (rule && rule->relid != table)
			locks = add_document(locks, rule, renames);
	}
	if (IsA(node, RenameStmt) && ((const RenameStmt *) node)->renameType == OBJECT_COLUMN)
		locks = add_loaders(locks, mlc_holder_of_relation(table));
	return locks;
}

static void
need_locks(void *locks)
{
	mlc_locks_need(locks);
}

/* Returns NULL, or the deadlock that an older lock of the transaction has caused. */
static ErrorData *
give_way(void (*work) (void *), List *locks)
{
	ErrorData  *error = mlc_subxact_try_ddl(work, locks);

	if (error && error->sqlerrcode != ERRCODE_T_R_DEADLOCK_DETECTED)
		ReThrowError(error);
	return error;
}

/* The statement's own locks are waited for as without us.  Loads then hold none of the others. */
static ErrorData *
lock_together(List *tables, List *locks)
{
	ListCell   *lc;

	foreach(lc, tables)
		LockRelationOid(lfirst_oid(lc), AccessExclusiveLock);
	if (mlc_locks_acquire(locks, false))
		return NULL;
	foreach(lc, tables)
	{
		UnlockRelationOid(lfirst_oid(lc), AccessExclusiveLock);
		locks = list_concat(mlc_locks_add(NIL, lfirst_oid(lc), AccessExclusiveLock), locks);
	}
	return give_way(need_locks, locks);
}

static void
await_locks(void *locks)
{
	mlc_dry_run(need_locks, locks);
}

/*
 * CREATE OR REPLACE VIEW locks its tables before the view, and only its parse knows them.  So
 * nothing is kept: the statement just begins once other migrations have left the documents.
 */
static void
await_documents_of_view(const RangeVar *name)
{
	Oid			view = get_relname_relid(name->relname, RangeVarGetCreationNamespace(name));
	List	   *locks = NIL;

	if (get_rel_relkind(view) != RELKIND_VIEW || !mlc_is_table_owner(view, GetUserId()))
		return;
	foreach_ptr(MlcRule, document, mlc_obstacles_documents_of(view))
		locks = mlc_locks_add(locks, document->relid, ShareUpdateExclusiveLock);
	if (locks != NIL)
		(void) give_way(await_locks, locks);
}

/* The documents whose own views the statement names. */
static List *
named_documents(const MlcObstacles *obstacles)
{
	List	   *named = NIL;

	foreach_ptr(MlcRule, document, obstacles->documents)
	{
		if (list_member_oid(obstacles->tables, document->relid))
			named = lappend(named, document);
	}
	return named;
}

/* Only detaching finds out which triggers go, so for DROP VIEW that is done ahead too. */
static void
detach_dropped(void *statement)
{
	MlcObstacles obstacles = mlc_obstacles_find(statement, false);
	List	   *detached = NIL;
	ListCell   *lc;

	foreach(lc, obstacles.tables)
		mlc_locks_need_one(lfirst_oid(lc), AccessExclusiveLock);
	foreach_ptr(MlcRule, document, obstacles.documents)
		mlc_locks_need(add_document(NIL, document, true));
	foreach_ptr(MlcRule, document, named_documents(&obstacles))
	{
		if (!mlc_rule_exists(document->id))
			continue;
		mlc_document_forget(document);
		detached = lappend(detached, document);
	}

	/* An attempt that gives way is not to warn. */
	foreach_ptr(MlcRule, document, detached)
		mlc_ended_query(document);
	CommandCounterIncrement();
}

void
mlc_lock_ahead(const MlcStatement *statement)
{
	Node	   *node = statement->node;
	MlcObstacles obstacles;
	List	   *locks = NIL;
	Oid			table;
	bool		required;
	ErrorData  *deadlock;

	if (IsA(node, ViewStmt) && ((ViewStmt *) node)->replace && mlc_rule_any())
		await_documents_of_view(((ViewStmt *) node)->view);
	if (statement->alter == NULL && !IsA(node, RenameStmt) && !IsA(node, AlterObjectSchemaStmt) && !IsA(node, DropStmt))
		return;
	if (!mlc_rule_any())
		return;
	obstacles = mlc_obstacles_find(statement, false);
	if (IsA(node, DropStmt) && ((DropStmt *) node)->removeType == OBJECT_VIEW && named_documents(&obstacles) != NIL)
	{
		mlc_locks_run(detach_dropped, unconstify(MlcStatement *, statement));
		obstacles = mlc_obstacles_find(statement, false);
	}
	foreach_ptr(MlcRule, document, obstacles.documents)
		locks = add_document(locks, document, true);
	locks = add_loaders(locks, obstacles.holders);
	required = locks != NIL;

	table = mlc_document_migrated_table(node);
	if (OidIsValid(table) && mlc_is_table_owner(table, GetUserId()))
	{
		obstacles.tables = list_append_unique_oid(obstacles.tables, table);
		locks = add_followers(locks, table, node);
	}
	if (locks == NIL)
		return;

	/* A document that is not in the way can be left to the monitor. */
	deadlock = lock_together(obstacles.tables, locks);
	if (deadlock && required)
		ReThrowError(deadlock);
}
