/*-------------------------------------------------------------------------
 *
 * merge/write.c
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
#include "base/guc.h"
#include "catalog/pg_type.h"
#include "document/catalog.h"
#include "executor/spi.h"
#include "merge/apply.h"
#include "merge/rights.h"
#include "merge/write.h"
#include "miscadmin.h"
#include "model/disguise.h"
#include "shm/flush.h"
#include "storage/lmgr.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/inval.h"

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

/* Reads the operands under the session's settings, and spells them for anybody. */
static MlcMergeRow *
read_row(const MlcMergeTable *table, MlcChange *change)
{
	MlcMergeRow *row = palloc0(sizeof(MlcMergeRow));
	bool		plain = true;
	int			nestlevel;

	row->change = change;
	row->values = mlc_value_fold(table, change);
	for (int i = 0; i < table->nkeys; i++)
		plain &= mlc_value_is_plain(table->keys[i].type);
	for (int i = 0; i < table->ncolumns; i++)
		if (row->values[i].present)
		{
			plain &= mlc_value_is_plain(table->columns[i].type);
			row->columns = bms_add_member(row->columns, i);
		}
	nestlevel = plain ? 0 : mlc_disguise_pin_formats();
	row->keys = palloc(sizeof(Datum) * table->nkeys);
	row->key = mlc_value_key(table, change->key, row->keys);
	if (!plain)
	{
		/* Types such as regclass leave out a schema that is in the path. */
		(void) set_config_option("search_path", "pg_catalog", PGC_USERSET, PGC_S_SESSION,
								 GUC_ACTION_SAVE, true, 0, false);
		mlc_value_unfold(table, row->values, change);
		mlc_disguise_unpin(nestlevel);
	}
	return row;
}

void
mlc_write_merge(const char *key, Jsonb *changes)
{
	MlcMergeTable *table;
	MlcMergeRow *row;

	/*
	 * Under this lock no stamp is pruned that the new one has to be compared
	 * with.
	 */
	AcceptInvalidationMessages();
	table = lock_table_of(key);
	LockRelationOid(mlc_merge_relid("merge_queue"), RowExclusiveLock);
	row = read_row(table, from_json(table, key, changes, mlc_flush_stamp()));
	if (strcmp(row->key, key) != 0)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("key \"%s\" is not spelled as its row spells it", key),
				 errhint("Write \"%s\".", row->key)));
	if (row->change->operands == NIL)
		return;
	if (mlc_rights_check(table, row) && mlc_merge_queue_limit > 0 &&
		(int64) pg_atomic_read_u64(&mlc_flush_here()->backlog) < mlc_merge_queue_limit)
		mlc_queue_add(table->rule->id, row->change);
	else
		mlc_apply_as_caller(table, row->change);
}

/*
 * Removes a record through its view, which checks the rights, and returns its
 * change.  query gives the key, a column and an operand in each row.
 */
static MlcChange *
take_record(const char *view, const char *query, int64 id)
{
	List	   *rows = mlc_catalog_run(psprintf("%s WHERE id = %lld", query, (long long) id));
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

void
mlc_write_retry(int64 id, Jsonb *changes)
{
	MlcChange  *change = take_record("rejected", "SELECT key, unnest(columns), unnest(operands) FROM mlcache.merge_rejected", id);
	MlcMergeTable *table = lock_table_of(change->key);

	if (changes)
		change = read_row(table, from_json(table, change->key, changes, 0))->change;
	mlc_apply_as_caller(table, change);
}

void
mlc_write_undo(int64 id)
{
	MlcChange  *change = take_record("conflicts", "SELECT key, column_name, lost FROM mlcache.merge_conflict", id);

	mlc_apply_as_caller(lock_table_of(change->key), change);
}

void
mlc_write_drain(MlcQueueTake *take, bool apply)
{
	MemoryContext batch = AllocSetContextCreate(CurrentMemoryContext, "mlcache batch", ALLOCSET_DEFAULT_SIZES);
	MemoryContext old = MemoryContextSwitchTo(batch);
	bool		again = true;

	take->until = mlc_flush_stamp();
	take->wait = true;

	/* What somebody else has taken may be back, at any later position. */
	while (again)
	{
		again = false;
		take->position = pg_atomic_read_u64(&mlc_flush_lane(take->rule)->emptied);
		do
		{
			List	   *changes = mlc_queue_take(take);

			again |= changes != NIL || take->missed != 0;
			if (apply)
				(void) mlc_apply_changes(MLC_QUEUE_WRITER, changes, true);
			MemoryContextReset(batch);
		} while (take->more);
	}
	MemoryContextSwitchTo(old);
	MemoryContextDelete(batch);
}

void
mlc_write_flush(const MlcMergeTable *table)
{
	MlcQueueTake take = {.rule = table->rule->id};

	if (mlc_apply_lock(table, true))
		mlc_write_drain(&take, true);
	else if (mlc_merge_table_of_rule(take.rule))
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("table %s has no unique index on its key", mlc_merge_table_name(table)),
				 errhint("If it is being restored, wait until that has ended.")));
}
