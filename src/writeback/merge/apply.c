/*-------------------------------------------------------------------------
 *
 * writeback/merge/apply.c
 *	  Applies a batch so that a bad or locked row costs only itself.
 *
 * Rows are tried together in a subtransaction.  If that fails they are tried by
 * halves, down to the single row that is to blame, and then its changes are divided.
 *
 * Triggers and constraints run as the table's owner and restricted, as they do for
 * VACUUM.  Deferred ones would run at the commit, as the flusher and outside any
 * subtransaction, so they are made immediate.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/table.h"
#include "access/xact.h"
#include "base/guc.h"
#include "base/list.h"
#include "base/subxact.h"
#include "catalog/pg_inherits.h"
#include "commands/trigger.h"
#include "writeback/merge/apply.h"
#include "writeback/merge/divide.h"
#include "writeback/merge/ledger.h"
#include "writeback/merge/owner.h"
#include "writeback/merge/parked.h"
#include "writeback/merge/queue.h"
#include "writeback/merge/removal.h"
#include "writeback/merge/rows.h"
#include "writeback/merge/stamp.h"
#include "miscadmin.h"
#include "rule/disguise.h"
#include "storage/lmgr.h"
#include "utils/acl.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/inval.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"
#include "utils/snapmgr.h"

/* For locks that cannot be skipped, as those of triggers and foreign keys. */
#define LOCK_PATIENCE "5ms"
#define MAX_SETBACKS 32			/* of a batch, before the rest of it waits */
#define MAX_ORPHANS 40			/* failures of foreign keys in a row, before
								 * halving ends */
#define MAX_STEPS 8				/* changes of a row that get a second try one
								 * by one */
#define MAX_DIVISIONS 64		/* which the refused rows of a table share */

typedef struct ApplyWork
{
	const MlcMergeTable *table;
	const char *writer;
	bool		wait;
	List	   *settings;		/* of the owner */
	int			depth;			/* of triggers, when it began */
	int			setbacks;
	int			orphans;
	List	   *changes;
	int			next;			/* the change to read next */
	List	   *alike;			/* rows with the same columns */
	List	   *rows;
} ApplyWork;

const char *mlc_apply_writer = NULL;
bool		mlc_apply_direct = false;
void		(*mlc_apply_dropped_hook) (const MlcMergeTable *, const char *, List *) = NULL;
static const ApplyWork *current = NULL;

static int
trigger_depth(void)
{
	return DatumGetInt32(DirectFunctionCall1(pg_trigger_depth, (Datum) 0));
}

bool
mlc_apply_fired_trigger(int32 rule)
{
	return current && current->table->rule->id == rule && trigger_depth() == current->depth + 1;
}

static bool
lock_tree(Oid relid, bool wait)
{
	ListCell   *lc;

	if (wait)
		LockRelationOid(relid, RowExclusiveLock);
	else if (!ConditionalLockRelationOid(relid, RowExclusiveLock))
		return false;
	if (get_rel_relkind(relid) == RELKIND_PARTITIONED_TABLE)
	{
		foreach(lc, find_inheritance_children(relid, NoLock))
			if (!lock_tree(lfirst_oid(lc), wait))
			return false;
	}
	return true;
}

const MlcMergeTable *
mlc_apply_lock(const MlcMergeTable *table, bool wait)
{
	Relation	relation;
	bool		restored;

	if (!lock_tree(table->rule->relid, wait) || (table = mlc_merge_table_of_rule(table->rule->id)) == NULL)
		return NULL;

	/* A restore makes the unique index only when all rows are there. */
	relation = table_open(table->rule->relid, NoLock);
	restored = !bms_is_empty(RelationGetIndexAttrBitmap(relation, INDEX_ATTR_BITMAP_KEY));
	table_close(relation, NoLock);
	return restored ? table : NULL;
}

static void
refuse(MlcChange *change, const ErrorData *error)
{
	change->outcome = MLC_CHANGE_REFUSED;
	change->sqlstate = error->sqlerrcode;
	change->error = pstrdup(error->message);
}

static void
read_rows(void *arg)
{
	ApplyWork  *work = arg;

	for (; work->next < list_length(work->changes); work->next++)
		work->rows = lappend(work->rows, mlc_rows_read(work->table, list_nth(work->changes, work->next)));
}

/* Reads all changes, and refuses those that do not fit the table. */
static List *
read_all(ApplyWork *work)
{
	ErrorData  *error;

	while ((error = mlc_subxact_try(read_rows, work)) != NULL)
	{
		if (mlc_subxact_is_transient(error))
			ReThrowError(error);
		refuse(list_nth(work->changes, work->next++), error);
	}
	return work->rows;
}

static void
write_rows(void *arg)
{
	ApplyWork  *work = arg;

	mlc_rows_write(work->table, work->writer, work->rows, work->settings, work->wait);
}

static ErrorData *
try_rows(ApplyWork *work, List *rows)
{
	ErrorData  *error;
	ListCell   *lc;

	work->rows = rows;
	error = mlc_subxact_try(write_rows, work);
	foreach(lc, error ? rows : NIL)
		((MlcMergeRow *) lfirst(lc))->change->outcome = MLC_CHANGE_WAITS;
	return error;
}

/* Somebody may have inserted a row after we found it missing. */
static ErrorData *
try_rows_twice(ApplyWork *work, List *rows)
{
	ErrorData  *error = try_rows(work, rows);

	if (error && error->sqlerrcode == ERRCODE_UNIQUE_VIOLATION && list_length(rows) == 1)
		return try_rows(work, rows);
	return error;
}

static ErrorData *
write_range(void *arg, int from, int to)
{
	ApplyWork  *work = arg;
	List	   *rows = NIL;
	ErrorData  *error;

	for (int i = from; i < to; i++)
		rows = lappend(rows, list_nth(work->alike, i));
	foreach_ptr(MlcMergeRow, row, rows)
		row->change->setback = work->setbacks >= MAX_SETBACKS;
	if (work->setbacks >= MAX_SETBACKS || (error = try_rows_twice(work, rows)) == NULL)
	{
		work->orphans = 0;
		return NULL;
	}
	if (mlc_subxact_is_transient(error) && work->wait)
		ReThrowError(error);
	work->setbacks += mlc_subxact_is_transient(error);

	/*
	 * So many rows are likely to be ahead of their parents.  The second try
	 * tells them apart.
	 */
	work->orphans = error->sqlerrcode == ERRCODE_FOREIGN_KEY_VIOLATION ? work->orphans + 1 : 0;
	if (list_length(rows) > 1 && work->orphans < MAX_ORPHANS)
		return error;
	foreach_ptr(MlcMergeRow, row, rows)
	{
		if (mlc_subxact_is_transient(error))
			row->change->setback = true;
		else
			refuse(row->change, error);
	}
	FreeErrorData(error);
	return NULL;
}

static int
by_columns(const ListCell *a, const ListCell *b)
{
	return bms_compare(((MlcMergeRow *) lfirst(a))->columns, ((MlcMergeRow *) lfirst(b))->columns);
}

/* Operands that are known to be later than the removal wait for the next pass. */
static void
refuse_outdated(const ApplyWork *work, const MlcMergeRow *row)
{
	ErrorData	removed = {.sqlerrcode = ERRCODE_NO_DATA_FOUND,.message = "the row was deleted or truncated while the change was pending"};
	MlcChange	earlier = {.key = row->change->key,.operands = mlc_removal_select(row->change, row->removed, true)};
	List	   *later = mlc_removal_select(row->change, row->removed, false);

	if (earlier.operands == NIL)
		return;
	if (later == NIL)
	{
		refuse(row->change, &removed);
		row->change->outdated = true;
		return;
	}
	refuse(&earlier, &removed);
	mlc_ledger_reject(work->table, work->writer, &earlier);
	row->change->operands = later;
}

/* Leaves one operand for each column, and one more for those that saw the row. */
static void
condense(const MlcMergeTable *table, MlcChange *change)
{
	MlcChange	saw = {.operands = mlc_change_select(change, true)};

	change->operands = mlc_change_select(change, false);
	mlc_value_unfold(table, mlc_value_fold(table, change), change);
	mlc_value_unfold(table, mlc_value_fold(table, &saw), &saw);
	foreach_ptr(MlcOperand, operand, saw.operands)
		operand->saw_row = true;
	change->operands = list_concat(change->operands, saw.operands);
}

static void
write_all(ApplyWork *work)
{
	List	   *rows = read_all(work);
	ListCell   *lc;

	list_sort(rows, by_columns);
	foreach(lc, rows)
	{
		work->alike = lappend(work->alike, lfirst(lc));
		if (lnext(rows, lc) == NULL || by_columns(lc, lnext(rows, lc)) != 0)
		{
			work->setbacks = 0;
			mlc_subxact_bisect(write_range, work, 0, list_length(work->alike));
			work->alike = NIL;
		}
	}

	/* What is left over loses the operands that have gone with their row. */
	PushActiveSnapshot(GetLatestSnapshot());
	foreach(lc, rows)
	{
		MlcChange  *change = ((MlcMergeRow *) lfirst(lc))->change;
		List	   *before = change->operands;

		if (change->outcome == MLC_CHANGE_APPLIED)
			continue;
		if (strcmp(work->writer, MLC_QUEUE_WRITER) == 0)
			change->operands = mlc_stamp_survivors(change);
		if (((MlcMergeRow *) lfirst(lc))->missing)
			change->operands = mlc_change_select(change, false);
		if (mlc_apply_dropped_hook && list_length(change->operands) < list_length(before))
			mlc_apply_dropped_hook(work->table, change->key, list_difference_ptr(before, change->operands));
		refuse_outdated(work, lfirst(lc));
		if (change->operands == NIL)
			change->outcome = MLC_CHANGE_APPLIED;
		condense(work->table, change);
	}
	PopActiveSnapshot();
}

void
mlc_apply_rows(const MlcMergeTable *table, const char *writer, List *changes, bool wait)
{
	ApplyWork	work = {.writer = writer,.wait = wait,.depth = trigger_depth(),.changes = changes};
	const ApplyWork *outer = current;
	MlcDisguise disguise;

	if (changes == NIL || (work.table = mlc_apply_lock(table, wait)) == NULL)
		return;
	AfterTriggerSetState(makeNode(ConstraintsSetStmt));
	mlc_owner_put_on(&disguise, work.table);
	work.settings = mlc_owner_settings(table->rule->relid);
	mlc_guc_pin("jit", "off");
	if (!wait)
		mlc_guc_pin("lock_timeout", LOCK_PATIENCE);
	current = &work;
	mlc_apply_writer = writer;
	PG_TRY();
	{
		write_all(&work);
	}
	PG_FINALLY();
	{
		current = outer;
		mlc_apply_writer = outer ? outer->writer : NULL;
	}
	PG_END_TRY();
	mlc_disguise_take_off(&disguise);
}

/* Might other changes, had they been written first, have prevented this error? */
static bool
depends_on_order(int sqlstate)
{
	int			category = ERRCODE_TO_CATEGORY(sqlstate);

	/*
	 * A trigger may raise any code, so only those about the change itself are
	 * excepted.
	 */
	return category != ERRCODE_DATA_EXCEPTION && category != ERRCODE_SYNTAX_ERROR_OR_ACCESS_RULE_VIOLATION;
}

static ErrorData *
try_now(const MlcMergeTable *table, MlcChange *change, MlcApplyWay way)
{
	ApplyWork	work = {.table = table,.wait = true};
	MlcDisguise disguise;
	MlcMergeRow *row;
	ErrorData  *volatile error = NULL;
	bool		outer = mlc_apply_direct;

	mlc_owner_put_on(&disguise, table);
	row = mlc_rows_read(table, change);
	row->only_update = way == MLC_APPLY_EXISTING;
	if (way == MLC_APPLY_CALLER)
		mlc_disguise_take_off(&disguise);
	else
		work.settings = mlc_owner_settings(table->rule->relid);
	mlc_apply_direct = true;
	PG_TRY();
	{
		error = try_rows_twice(&work, list_make1(row));
	}
	PG_FINALLY();
	{
		mlc_apply_direct = outer;
	}
	PG_END_TRY();
	if (way != MLC_APPLY_CALLER)
		mlc_disguise_take_off(&disguise);
	return error;
}

bool
mlc_apply_now(const MlcMergeTable *table, MlcChange *change, MlcApplyWay way)
{
	ErrorData  *error = try_now(table, change, way);

	/*
	 * This is the code with which a restricted write refuses to defer a
	 * trigger.
	 */
	if (error && error->sqlerrcode == ERRCODE_INSUFFICIENT_PRIVILEGE && way != MLC_APPLY_CALLER)
	{
		if (way != MLC_APPLY_OWNER)
			return false;
		AfterTriggerSetState(makeNode(ConstraintsSetStmt));
		error = try_now(table, change, way);
	}

	/*
	 * An UPDATE would not fail for these, so the flusher is to list the
	 * change.
	 */
	if (error && (way == MLC_APPLY_GENTLY || way == MLC_APPLY_EXISTING) &&
		(error->sqlerrcode == ERRCODE_TRIGGERED_ACTION_EXCEPTION || error->sqlerrcode == ERRCODE_NO_DATA_FOUND))
		return false;

	/* The write has overtaken the queue, which may hold the row's parent. */
	if (error && (way == MLC_APPLY_GENTLY || way == MLC_APPLY_EXISTING) && mlc_merge_queue_limit > 0 &&
		depends_on_order(error->sqlerrcode) && !mlc_subxact_is_transient(error))
		return false;

	/* The detail shows all that the owner may see of the row. */
	if (error && pg_class_aclcheck(table->rule->relid, GetUserId(), ACL_SELECT) != ACLCHECK_OK)
		error->detail = NULL;
	if (error)
		ReThrowError(error);
	if (change->outcome == MLC_CHANGE_REFUSED)
		ereport(ERROR,
				(errcode(change->sqlstate),
				 errmsg_internal("%s", change->error)));
	return change->outcome == MLC_CHANGE_APPLIED;
}

/* The changes of one table, or of none, on their way to where they end up. */
typedef struct Disposal
{
	const MlcMergeTable *table; /* NULL for keys that no rule gives */
	const char *writer;
	bool		wait;
	int			divisions;		/* that are left for the present row */
	MlcApplied *done;
} Disposal;

/* Columns that were changed apart wait apart, since the table may yet refuse one. */
void
mlc_apply_defer(const MlcMergeTable *table, MlcChange *change, bool wait)
{
	foreach_ptr(MlcChange, share, mlc_divide_by_columns(table, change))
	{
		share->blocker = change->blocker;
		share->holders = change->holders;
		if (!wait && (change->setback || TransactionIdIsValid(change->blocker)))
			mlc_parked_add(table->rule->id, share);
		else
			(void) mlc_queue_add(table->rule->id, share, false);
	}
}

/* From here on the change counts as one of the queue. */
static void
hand_to_queue(Disposal *work, MlcChange *change)
{
	/* Another machine's clock must not decide that a DELETE has voided a sum. */
	foreach_ptr(MlcOperand, operand, strcmp(work->writer, MLC_QUEUE_WRITER) != 0 ? change->operands : NIL)
	{
		MlcMergeColumn *column = mlc_merge_column(work->table, operand->column);

		if (column && column->how != MLC_MERGE_LAST)
			operand->stamp = 0;
	}
	work->done->deferred = lappend(work->done->deferred, unconstify(char *, change->key));
}

/* Rows swap unique values by way of a third value, which only their single changes have. */
static void
doubt(Disposal *work, MlcChange *change)
{
	bool		in_steps = mlc_change_collides(change->sqlstate) && list_length(change->parts) <= MAX_STEPS;

	foreach_ptr(MlcChange, step, in_steps ? change->parts : list_make1(change))
	{
		step->sqlstate = change->sqlstate;
		step->rule = work->table->rule->id;
		hand_to_queue(work, step);
		work->done->doubtful = lappend(work->done->doubtful, step);
	}
}

/* No part of a change fares better if its row is missing. */
static bool
is_divisible(const Disposal *work, const MlcChange *change)
{
	return work->table && change->outcome == MLC_CHANGE_REFUSED && list_length(change->parts) > 1 &&
		change->sqlstate != ERRCODE_NO_DATA_FOUND;
}

/* Acts on the outcome of a change that has been tried. */
static void
settle(Disposal *work, MlcChange *change)
{
	List	   *sides = is_divisible(work, change) ? mlc_divide(work->table, change, &work->divisions) : NIL;

	foreach_ptr(List, side, sides)
	{
		List	   *gathered = mlc_change_gather(side);

		mlc_apply_rows(work->table, work->writer, gathered, work->wait);
		settle(work, linitial(gathered));
	}
	if (sides != NIL)
		return;
	if (change->outcome == MLC_CHANGE_REFUSED && depends_on_order(change->sqlstate) && !change->outdated)
		doubt(work, change);
	else if (change->outcome == MLC_CHANGE_REFUSED)
	{
		mlc_ledger_reject(work->table, work->writer, change);
		work->done->refused++;
	}
	else if (change->outcome == MLC_CHANGE_WAITS)
	{
		hand_to_queue(work, change);
		mlc_apply_defer(work->table, change, work->wait);
	}
	else
		work->done->rows++;
}

static void
dispose(Disposal *work, List *changes)
{
	ErrorData	no_rule = {.sqlerrcode = ERRCODE_UNDEFINED_OBJECT,.message = "no table with merge rules has this key"};
	int			divisible = 0;

	if (work->table)
		mlc_apply_rows(work->table, work->writer, changes, work->wait);
	foreach_ptr(MlcChange, change, changes)
	{
		if (work->table == NULL)
			refuse(change, &no_rule);
		divisible += is_divisible(work, change);
	}
	foreach_ptr(MlcChange, change, changes)
	{
		work->divisions = divisible > 0 ? MAX_DIVISIONS / divisible : 0;
		settle(work, change);
	}
}

MlcApplied
mlc_apply_changes(const char *writer, List *changes, bool wait)
{
	MlcApplied	done = {0};
	List	   *rest = mlc_change_gather(changes);

	AcceptInvalidationMessages();
	while (rest != NIL)
	{
		const char *key = ((MlcChange *) linitial(rest))->key;
		MlcMergeTable *table = mlc_merge_table_of_key(key, strlen(key));
		Disposal	work = {.table = table,.writer = writer,.wait = wait,.done = &done};
		List	   *own = NIL;
		List	   *others = NIL;
		ListCell   *lc;

		foreach(lc, rest)
		{
			key = ((MlcChange *) lfirst(lc))->key;
			if (mlc_merge_table_of_key(key, strlen(key)) == table)
				own = lappend(own, lfirst(lc));
			else
				others = lappend(others, lfirst(lc));
		}
		dispose(&work, own);
		rest = others;
	}
	return done;
}
