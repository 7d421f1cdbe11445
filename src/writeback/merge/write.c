/*-------------------------------------------------------------------------
 *
 * writeback/merge/write.c
 *	  What sessions do with changes: queue them, flush them, write them again.
 *
 * Locks: merge() takes the lock on the table that an UPDATE would, so TRUNCATE, DDL
 * and detach() wait for its transaction.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "base/compat.h"
#include "base/formats.h"
#include "base/guc.h"
#include "base/list.h"
#include "catalog/pg_type.h"
#include "executor/spi.h"
#include "writeback/merge/apply.h"
#include "writeback/merge/flush.h"
#include "writeback/merge/owner.h"
#include "writeback/merge/removal.h"
#include "writeback/merge/reorder.h"
#include "writeback/merge/rights.h"
#include "writeback/merge/wait.h"
#include "writeback/merge/write.h"
#include "miscadmin.h"
#include "rule/disguise.h"
#include "rule/settings.h"
#include "rule/spi.h"
#include "storage/lmgr.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/inval.h"
#include "utils/snapmgr.h"

/* SQL's advisory locks have 1 or 2 in the last field of their tag. */
#define CLOSING_LOCK 0x6d72

static MlcMergeTable *
lock_table_of(const char *key)
{
	Oid			locked = InvalidOid;

	for (;;)
	{
		MlcMergeTable *table = mlc_merge_table_of_key(key, strlen(key));

		if (table == NULL)
			ereport(ERROR,
					(errcode(ERRCODE_UNDEFINED_OBJECT),
					 errmsg("no table with merge rules has the key \"%s\"", pnstrdup(key, pg_mbcliplen(key, strlen(key), 100))),
					 errhint("SELECT mlcache.attach('table', key => 'prefix:{column}', merge => '{\"column\": \"sum\"}');")));
		if (table->rule->relid == locked)
			return table;
		locked = table->rule->relid;
		LockRelationOid(locked, RowExclusiveLock);
	}
}

static MlcChange *
from_json(const MlcMergeTable *table, const char *key, Jsonb *changes, MlcStamp stamp)
{
	MlcChange  *change = mlc_change_make(key);
	JsonbIterator *iterator = JsonbIteratorInit(&changes->root);
	JsonbValue	json;

	if (JsonbIteratorNext(&iterator, &json, true) != WJB_BEGIN_OBJECT)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("changes must be a JSON object of columns and operands")));
	while (JsonbIteratorNext(&iterator, &json, true) == WJB_KEY)
	{
		MlcMergeColumn *column = mlc_merge_require_column(table, pnstrdup(json.val.string.val, json.val.string.len));

		(void) JsonbIteratorNext(&iterator, &json, true);
		mlc_change_add(change, column->name, mlc_value_from_json(column->type, &json), stamp);
	}
	return change;
}

/* A change that is not read yet.  Raises an error unless the role may make it. */
static MlcMergeRow *
admit(const MlcMergeTable *table, MlcChange *change, bool *row_security)
{
	MlcMergeRow *row = palloc0(sizeof(MlcMergeRow));

	row->change = change;
	foreach_ptr(MlcOperand, operand, change->operands)
		row->columns = bms_add_member(row->columns, mlc_merge_require_column(table, operand->column) - table->columns);
	*row_security = change->operands != NIL && !mlc_rights_check(table, row);
	return row;
}

static bool
runs_checks(const MlcMergeTable *table, const MlcMergeRow *row)
{
	bool		checked = false;

	for (int i = 0; i < table->nkeys; i++)
		checked |= table->keys[i].checked;
	for (int i = -1; (i = bms_next_member(row->columns, i)) >= 0;)
		checked |= table->columns[i].checked || (table->columns[i].domain && table->columns[i].how == MLC_MERGE_LAST);
	return checked;
}

/* Becomes the owner, but keeps the formats in which the session writes its values. */
static void
become_owner(MlcDisguise *disguise, const MlcMergeTable *table)
{
	List	   *own = NIL;

	foreach_format(format)
	{
		if (format->pinned && (format->flags & MLC_FORMAT_PARSER))
			own = lappend(own, psprintf("%s=%s", format->name, GetConfigOption(format->name, false, false)));
	}
	mlc_owner_put_on(disguise, table);
	mlc_settings_apply(own);
}

/* Reads the operands under the session's settings, and spells them for anybody. */
static void
read_row(const MlcMergeTable *table, MlcMergeRow *row)
{
	bool		as_owner = table->checked && runs_checks(table, row);
	bool		plain = true;
	MlcDisguise disguise;
	int			nestlevel;

	if (as_owner)
		become_owner(&disguise, table);
	row->values = mlc_value_fold(table, row->change);
	for (int i = 0; i < table->nkeys; i++)
		plain &= mlc_value_is_plain(table->keys[i].type);
	for (int i = -1; (i = bms_next_member(row->columns, i)) >= 0;)
	{
		plain &= mlc_value_is_plain(table->columns[i].type);
		mlc_rights_require_value(table, &table->columns[i], &row->values[i]);
	}
	nestlevel = plain ? 0 : mlc_disguise_pin_formats();
	row->keys = palloc(sizeof(Datum) * table->nkeys);
	row->key = mlc_value_key(table, row->change->key, row->keys);
	if (!plain)
	{
		/* Types such as regclass leave out a schema that is in the path. */
		mlc_guc_pin("search_path", "pg_catalog");
		mlc_value_unfold(table, row->values, row->change);
		mlc_disguise_unpin(nestlevel);
	}
	if (as_owner)
		mlc_disguise_take_off(&disguise);
}

/*
 * Writes the row itself, since the queue is full.  False: the change has to be queued
 * all the same.  Only the flusher can judge a row that has just gone, or list it.
 */
static bool
write_through(const MlcMergeTable *table, MlcMergeRow *row, bool *saw_row)
{
	bool		in_trigger = DatumGetInt32(DirectFunctionCall1(pg_trigger_depth, (Datum) 0)) > 0;

	*saw_row = mlc_removal_sees(table, row->keys, GetActiveSnapshot());
	return mlc_apply_now(table, row->change,
						 *saw_row || in_trigger || mlc_removal_is_final(table) ? MLC_APPLY_EXISTING : MLC_APPLY_GENTLY);
}

static void
submit(MlcMergeTable *table, MlcMergeRow *row, bool row_security)
{
	MlcSight	sight = mlc_removal_sight(table, row->key, row->keys);
	bool		saw_row = sight == MLC_SIGHT_DOOMED;
	bool		full = mlc_merge_queue_limit == 0 ||
	(int64) pg_atomic_read_u64(&mlc_flush_here()->backlog) >= mlc_merge_queue_limit;

	if (sight == MLC_SIGHT_GONE)
		return;
	if (row_security)
	{
		(void) mlc_apply_now(table, row->change, MLC_APPLY_CALLER);
		return;
	}
	mlc_rights_require_owner(table);
	if (full && write_through(table, row, &saw_row))
		return;
	foreach_ptr(MlcOperand, operand, row->change->operands)
		operand->saw_row = saw_row;
	(void) mlc_queue_add(table->rule->id, row->change, false);
}

void
mlc_write_merge(const char *key, Jsonb *changes)
{
	MlcMergeTable *table;
	MlcMergeRow *row;
	bool		row_security;

	/*
	 * Under this lock no stamp is pruned that the new one has to be compared
	 * with.
	 */
	AcceptInvalidationMessages();
	table = lock_table_of(key);
	LockRelationOid(mlc_merge_relid("merge_queue"), RowExclusiveLock);
	row = admit(table, from_json(table, key, changes, mlc_flush_stamp()), &row_security);
	read_row(table, row);
	if (strcmp(row->key, key) != 0)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("key \"%s\" is not spelled as its row spells it", key),
				 errhint("Write \"%s\".", row->key)));
	if (row->change->operands != NIL)
		submit(table, row, row_security);
}

/*
 * Removes a record through its view, which checks the rights, and returns its
 * change.  query gives the key, a column and an operand in each row.
 */
static MlcChange *
take_record(const char *view, const char *query, int64 id)
{
	List	   *rows = mlc_spi_run(psprintf("%s WHERE id = %lld", query, (long long) id));
	MlcChange  *change;
	ListCell   *lc;

	SPI_connect();
	if (SPI_execute(psprintf("DELETE FROM mlcache.%s WHERE id OPERATOR(pg_catalog.=) %lld", view, (long long) id),
					false, 0) != SPI_OK_DELETE || SPI_processed == 0 || rows == NIL)
		ereport(ERROR,
				(errcode(ERRCODE_UNDEFINED_OBJECT),
				 errmsg("mlcache.%s has no row with id %lld", view, (long long) id)));
	SPI_finish();
	change = mlc_change_make(((char **) linitial(rows))[0]);
	foreach(lc, rows)
		mlc_change_add(change, ((char **) lfirst(lc))[1], ((char **) lfirst(lc))[2], 0);
	return change;
}

/* given: the session has spelled the operands. */
static void
write_again(const MlcMergeTable *table, MlcChange *change, bool given)
{
	bool		row_security;
	MlcMergeRow *row = admit(table, change, &row_security);

	if (given)
		read_row(table, row);
	if (change->operands != NIL)
		(void) mlc_apply_now(table, change, row_security ? MLC_APPLY_CALLER : MLC_APPLY_OWNER);
}

void
mlc_write_retry(int64 id, Jsonb *changes)
{
	MlcChange  *change = take_record("rejected", "SELECT key, unnest(columns), unnest(operands) FROM mlcache.merge_rejected", id);
	MlcMergeTable *table = lock_table_of(change->key);

	write_again(table, changes ? from_json(table, change->key, changes, 0) : change, changes != NULL);
}

void
mlc_write_undo(int64 id)
{
	MlcChange  *change = take_record("conflicts", "SELECT key, column_name, lost FROM mlcache.merge_conflict", id);

	write_again(lock_table_of(change->key), change, false);
}

static void drain(MlcQueueTake *take, bool apply, List *outer);

/* False: the table has lost its merge rules. */
static bool
lock_for_flush(int32 rule)
{
	const MlcMergeTable *table = mlc_merge_table_of_rule(rule);

	if (table && mlc_apply_lock(table, true))
		return true;
	if (table && mlc_merge_table_of_rule(rule))
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("table %s has no unique index on its key", mlc_merge_table_name(table)),
				 errhint("If it is being restored, wait until that has ended.")));
	return false;
}

/* If parents are missing, their tables are flushed too, unless their rules are among drained. */
static void
apply_batch(int32 rule, List *changes, List *drained)
{
	List	   *doubtful;

	(void) lock_for_flush(rule);
	doubtful = mlc_apply_changes(MLC_QUEUE_WRITER, changes, true).doubtful;
	drained = lappend_int(list_copy(drained), rule);
	foreach_ptr(MlcChange, change, doubtful)
	{
		List	   *parents = list_difference_int(mlc_reorder_prerequisites(change), drained);

		for (int i = 0; i < list_length(parents); i++)
		{
			MlcQueueTake take = {.rule = list_nth_int(parents, i)};

			drain(&take, true, drained);
			drained = lappend_int(drained, take.rule);
		}
	}
	mlc_reorder_second_try(doubtful, true);
}

/* outer has the rules that are being drained further up. */
static void
drain(MlcQueueTake *take, bool apply, List *outer)
{
	MemoryContext batch = AllocSetContextCreate(CurrentMemoryContext, "mlcache batch", ALLOCSET_DEFAULT_SIZES);
	MemoryContext old = MemoryContextSwitchTo(batch);
	bool		again = true;

	take->until = mlc_flush_stamp();
	take->end = PG_INT64_MAX;
	take->wait = true;

	/*
	 * What somebody else has taken may be back, parked or at a later
	 * position.
	 */
	while (again)
	{
		again = false;
		take->resume = pg_atomic_read_u64(&mlc_flush_lane(take->rule)->emptied);
		take->position = MLC_QUEUE_PARKED + take->resume;
		do
		{
			List	   *changes = mlc_queue_take(take);

			again |= changes != NIL || take->missed != 0;
			if (apply && changes != NIL)
				apply_batch(take->rule, changes, outer);
			MemoryContextReset(batch);
		} while (take->more);
	}
	MemoryContextSwitchTo(old);
	MemoryContextDelete(batch);
}

static void
apply_all(void *take)
{
	drain(take, true, NIL);
}

void
mlc_write_drain(MlcQueueTake *take, bool apply)
{
	if (apply)
		mlc_wait_yielding(apply_all, take);
	else
		drain(take, false, NIL);
}

void
mlc_write_close(const MlcMergeTable *table)
{
	LOCKTAG		tag;

	SET_LOCKTAG_ADVISORY(tag, MyDatabaseId, table->rule->id, 0, CLOSING_LOCK);
	(void) LockAcquire(&tag, ShareLock, false, false);
}

bool
mlc_write_is_closed(int32 rule)
{
	LOCKTAG		tag;

	SET_LOCKTAG_ADVISORY(tag, MyDatabaseId, rule, 0, CLOSING_LOCK);
	if (LockAcquire(&tag, ExclusiveLock, false, true) == LOCKACQUIRE_NOT_AVAIL)
		return true;
	(void) LockRelease(&tag, ExclusiveLock, false);

	/* Whoever held the lock may have committed just now. */
	AcceptInvalidationMessages();
	return mlc_merge_table_of_rule(rule) == NULL;
}

void
mlc_write_flush(const MlcMergeTable *table)
{
	MlcQueueTake take = {.rule = table->rule->id};

	if (lock_for_flush(take.rule))
		mlc_write_drain(&take, true);
}
