/*-------------------------------------------------------------------------
 *
 * writeback/site/outbox.c
 *	  Notes what this site writes, until it is sealed.
 *
 * An entry says which columns of which row were written, and what was added to sums.
 * The values are read from the table when the batch is sealed.  So the order of
 * entries does not matter, which is as well: triggers that write make AFTER triggers
 * fire out of order.  The outbox has no index, and writers never wait there.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/heapam.h"
#include "access/sysattr.h"
#include "access/xact.h"
#include "base/compat.h"
#include "executor/executor.h"
#include "writeback/merge/apply.h"
#include "writeback/merge/flush.h"
#include "writeback/merge/stamp.h"
#include "writeback/merge/value.h"
#include "miscadmin.h"
#include "parser/parse_relation.h"
#include "postmaster/bgworker.h"
#include "rule/disguise.h"
#include "rule/objects.h"
#include "writeback/site/bytes.h"
#include "writeback/site/migration.h"
#include "writeback/site/outbox.h"
#include "writeback/site/pages.h"
#include "writeback/site/rewrite.h"
#include "writeback/site/row.h"
#include "writeback/site/state.h"
#include "writeback/site/sum.h"
#include "writeback/site/unique.h"
#include "storage/lmgr.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"

/* A table or partition whose rows are noted. */
typedef struct OutboxSource
{
	MlcSiteTable *table;		/* NULL: it is not shared */
	AttrNumber *attnums;		/* of the table's columns in this relation */
	Oid			outbox;
	bool		plain;			/* no setting changes the text of key or sums */
	Bitmapset  *introduced;		/* see writeback/site/migration.h */
	bool		detached;		/* only those columns are noted */
} OutboxSource;

/* Whether this site was given up is read again after so many ms. */
#define STATE_LIFETIME 100

/* A transaction with more entries is large. */
#define FEW_ENTRIES 50

PlannedStmt *mlc_outbox_finishing = NULL;
static bool bypassed = false;

void
mlc_outbox_bypass(void (*work) (void *), void *argument)
{
	int			role = SessionReplicationRole;
	bool		outer = bypassed;

	/* Going through the setting would discard every plan of the process. */
	SessionReplicationRole = SESSION_REPLICATION_ROLE_REPLICA;
	bypassed = true;
	PG_TRY();
	{
		work(argument);
	}
	PG_FINALLY();
	{
		SessionReplicationRole = role;
		bypassed = outer;
	}
	PG_END_TRY();
}

/* Write-back and subscriptions cannot hand an error to whoever has made the change. */
static bool
applies_acknowledged_changes(void)
{
	const char *worker = MyBgworkerEntry ? MyBgworkerEntry->bgw_type : "";

	return mlc_apply_writer || strcmp(worker, "mlcache flusher") == 0 || strstr(worker, "logical replication") == worker;
}

void
mlc_outbox_require_member(void)
{
	static TimestampTz read_at = 0;
	static bool given_up = false;
	TimestampTz now = GetCurrentTimestamp();

	if (applies_acknowledged_changes())
		return;
	if (given_up || now < read_at || TimestampDifferenceExceeds(read_at, now, STATE_LIFETIME))
	{
		given_up = mlc_site_is_given_up();
		read_at = now;
	}
	if (given_up)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("cannot write a shared table, since this site was given up"),
				 errdetail("The change would reach no other site."),
				 errhint("Join again from a dump of another site, or go on alone: SELECT mlcache.site_leave();")));
}

/* Did the statement that has inserted a row allow for its being there? */
static char
insert_event(const OutboxSource *source)
{
	const MlcSiteTable *table = source->table;
	ListCell   *lc;

	if (mlc_outbox_finishing == NULL)
		return MLC_OUTBOX_INSERT;
	foreach(lc, lcons(mlc_outbox_finishing->planTree, list_copy(mlc_outbox_finishing->subplans)))
	{
		ModifyTable *plan = lfirst(lc);
		RangeTblEntry *target;
		MlcMergeTable *merge;

		if (plan == NULL || !IsA(plan, ModifyTable))
			continue;
		target = list_nth(mlc_outbox_finishing->rtable, plan->nominalRelation - 1);
		merge = mlc_merge_table_of_relation(target->relid);
		if (merge == NULL || merge->rule->relid != table->relid)
			continue;
		if (mlc_apply_writer || mlc_apply_direct ||
			plan->operation == CMD_MERGE || plan->onConflictAction == ONCONFLICT_UPDATE)
			return bms_is_member(0, source->introduced) ? MLC_OUTBOX_ENSURE : MLC_OUTBOX_UPSERT;
		if (plan->onConflictAction != ONCONFLICT_NONE)
			return MLC_OUTBOX_ENSURE;
	}
	return MLC_OUTBOX_INSERT;
}

static OutboxSource *
describe(Relation relation)
{
	OutboxSource *source = palloc0(sizeof(OutboxSource));
	const MlcMergeTable *former;

	source->table = mlc_site_table_describe(RelationGetRelid(relation));
	if (source->table == NULL && (former = mlc_migration_rules(RelationGetRelid(relation))) != NULL)
	{
		LockRelationOid(former->rule->relid, AccessShareLock);
		source->table = mlc_site_table_describe_as(former);
		source->detached = true;
	}
	if (source->table == NULL)
		return source;
	source->outbox = mlc_merge_relid("site_outbox");
	source->attnums = palloc(source->table->ncolumns * sizeof(AttrNumber));
	source->introduced = mlc_migration_columns(source->table->relid);
	source->plain = source->introduced == NULL;
	for (int i = 0; i < source->table->ncolumns; i++)
	{
		MlcMergeColumn *column = &source->table->columns[i].merge;

		source->attnums[i] = source->table->relid == RelationGetRelid(relation) ?
			column->attnum : attnameAttNum(relation, column->name, false);
		if (i < source->table->nkeys || column->how == MLC_MERGE_SUM)
			source->plain &= mlc_value_is_plain(column->type);
	}
	return source;
}

/* NULL: a column of the key is NULL, and no other site could find the row. */
static MlcSiteRow *
row_of(OutboxSource *source, TupleTableSlot *slot)
{
	MlcSiteTable *table = source->table;
	MlcSiteRow *row = mlc_site_row_make(table, makeStringInfo());

	row->stored = palloc(table->ncolumns * sizeof(NullableDatum));
	row->exists = true;
	for (int i = 0; i < table->ncolumns; i++)
		row->stored[i].value = slot_getattr(slot, source->attnums[i], &row->stored[i].isnull);
	for (int i = 0; i < table->nkeys; i++)
	{
		if (row->stored[i].isnull)
			return NULL;
		mlc_bytes_put_string(row->key, mlc_site_row_stored(row, &table->columns[i]));
	}
	return row;
}

/* Counts one more entry of the present transaction. */
static bool
transaction_is_large(void)
{
	static TransactionId xid = InvalidTransactionId;
	static int64 entries = 0;

	if (xid != GetTopTransactionId())
		entries = 0;
	xid = GetTopTransactionId();
	return ++entries > FEW_ENTRIES;
}

/* A stamp of 0 is the present time. */
static void
note_at(Oid relid, const MlcSiteRow *row, char event, StringInfo detail, MlcStamp stamp)
{
	Relation	outbox = table_open(relid, RowExclusiveLock);
	bool		is_bulk = event != MLC_OUTBOX_RESTATE && transaction_is_large();
	Datum		values[] = {
		Int64GetDatum(stamp ? stamp : mlc_flush_stamp()), Int64GetDatum(mlc_site_place()),
		ObjectIdGetDatum(row->table->relid), CharGetDatum(is_bulk ? (char) pg_ascii_toupper(event) : event),
		mlc_bytes_datum(row->key), mlc_bytes_datum(detail)
	};
	bool		nulls[lengthof(values)] = {0};
	HeapTuple	tuple = heap_form_tuple(RelationGetDescr(outbox), values, nulls);

	simple_heap_insert(outbox, tuple);
	mlc_pages_note_insert(&tuple->t_self);
	table_close(outbox, NoLock);
}

static void
note(Oid relid, const MlcSiteRow *row, char event, StringInfo detail)
{
	note_at(relid, row, event, detail, 0);
}

/* If write-back is writing a "last" column, the time when that was called for; else 0. */
static MlcStamp
merged_at(const MlcSiteRow *row, const MlcSiteColumn *column)
{
	const MlcRule *rule = row->table->merge->rule;
	StringInfoData key;

	if (!column->has_rule || column->merge.how != MLC_MERGE_LAST || !mlc_apply_writer || !mlc_apply_fired_trigger(rule->id))
		return 0;
	initStringInfo(&key);
	if (mlc_key_render(rule->template, (const char *const *) mlc_site_row_key(row), &key) != MLC_RENDER_OK)
		return 0;
	return mlc_stamp_latest(key.data, column->merge.name);
}

void
mlc_outbox_renote(MlcSiteTable *table, StringInfo key, char event, StringInfo detail, int64 stamp)
{
	note_at(mlc_merge_relid("site_outbox"), mlc_site_row_make(table, key), event, detail, stamp);
}

void
mlc_outbox_send(MlcSiteTable *table, StringInfo key)
{
	note(mlc_merge_relid("site_outbox"), mlc_site_row_make(table, key), MLC_OUTBOX_SEND, makeStringInfo());
}

void
mlc_outbox_restate(MlcSiteTable *table, StringInfo key, const char *column)
{
	StringInfo	detail = makeStringInfo();

	mlc_bytes_put_string(detail, column);
	note(mlc_merge_relid("site_outbox"), mlc_site_row_make(table, key), MLC_OUTBOX_RESTATE, detail);
}

static void
note_row(OutboxSource *source, MlcSiteRow *row, char event)
{
	StringInfo	detail = makeStringInfo();
	MlcStamp	stamp = 0;

	if (row == NULL || source->detached)
		return;
	if (event == MLC_OUTBOX_DELETE)
	{
		int			nestlevel = mlc_disguise_pin_formats();

		mlc_bytes_put_string(detail, mlc_site_row_json(row));
		mlc_disguise_unpin(nestlevel);
	}
	else if (event != MLC_OUTBOX_SEND)
		mlc_site_row_require_size(row, NULL);
	for (int i = row->table->nkeys; event == MLC_OUTBOX_UPSERT && i < row->table->ncolumns; i++)
	{
		MlcStamp	called = merged_at(row, &row->table->columns[i]);

		stamp = Max(stamp, called);
	}
	note_at(source->outbox, row, event, detail, stamp);
}

/* What was added; NULL if the change is no addition.  A new column may yet become a sum. */
static const char *
difference(MlcSiteColumn *column, bool is_new, MlcSiteRow *old, MlcSiteRow *new)
{
	const char *before;
	const char *after;

	if (column->merge.how != MLC_MERGE_SUM &&
		!(is_new && (column->merge.type == INTERVALOID || mlc_sum_fits(column->merge.type, "0"))))
		return NULL;
	before = mlc_sum_amount(column->merge.type, mlc_site_row_stored(old, column));
	after = mlc_sum_amount(column->merge.type, mlc_site_row_stored(new, column));
	if (after == NULL || !mlc_sum_is_finite(before) || !mlc_sum_is_finite(after))
		return NULL;
	return mlc_sum_subtract(after, before);
}

static void
note_update(OutboxSource *source, MlcSiteRow *old, MlcSiteRow *new, const Bitmapset *named)
{
	StringInfo	detail = makeStringInfo();
	StringInfo	filled = source->introduced ? makeStringInfo() : NULL;
	Bitmapset  *written = NULL;
	bool		rewrites = false;

	if (old == NULL || new == NULL || !mlc_bytes_equal(old->key, new->key))
	{
		note_row(source, old, MLC_OUTBOX_DELETE);
		note_row(source, new, MLC_OUTBOX_INSERT);
		if (old && !source->detached)
			mlc_rewrite_note(source->table->relid, MLC_REWRITE_UPDATED);
		return;
	}
	for (int i = source->table->nkeys; i < source->table->ncolumns; i++)
	{
		MlcSiteColumn *column = &source->table->columns[i];
		StringInfo	out = bms_is_member(column->merge.attnum, source->introduced) ? filled : detail;
		bool		is_named = bms_is_member(source->attnums[i] - FirstLowInvalidHeapAttributeNumber, named);
		bool		changed = !mlc_value_is_unchanged(column->attribute, old->stored[i], new->stored[i]);
		MlcStamp	called;

		/*
		 * As in write-back, to name a "last" column in plain SQL is to write
		 * it.
		 */
		bool		restated = column->has_rule && column->merge.how == MLC_MERGE_LAST && !mlc_apply_writer && is_named;

		if ((source->detached && out != filled) || (!restated && !changed))
			continue;
		if ((called = is_named ? merged_at(new, column) : 0) != 0)
			out = makeStringInfo();
		mlc_bytes_put_string(out, column->merge.name);
		mlc_bytes_put_string(out, difference(column, out == filled, old, new));
		if (called)
			note_at(source->outbox, new, MLC_OUTBOX_UPDATE, out, called);
		written = bms_add_member(written, i);

		/*
		 * To replace a NULL can be repeated, except in a sum.  A column that
		 * the statement does not name is a trigger's, such as updated_at.
		 */
		rewrites |= out != filled && is_named && changed && (!old->stored[i].isnull || column->merge.how == MLC_MERGE_SUM);
	}

	/* Write-back is no migration. */
	if (rewrites && !mlc_apply_writer && !mlc_apply_direct)
		mlc_rewrite_note(source->table->relid, MLC_REWRITE_UPDATED);
	if (written)
		mlc_site_row_require_size(new, written);
	if (detail->len > 0)
		note(source->outbox, new, MLC_OUTBOX_UPDATE, detail);
	if (filled && filled->len > 0)
	{
		mlc_rewrite_note(source->table->relid, MLC_REWRITE_FILLED);
		note(source->outbox, new, MLC_OUTBOX_FILL, filled);
	}
}

int64
mlc_outbox_note_all(Relation relation, char event)
{
	OutboxSource *source = describe(relation);
	MemoryContext context;
	Snapshot	snapshot;
	TableScanDesc scan;
	TupleTableSlot *slot;
	int			nestlevel;
	int64		count = 0;

	if (source->table == NULL || relation->rd_rel->relkind != RELKIND_RELATION)
		return 0;
	context = AllocSetContextCreate(CurrentMemoryContext, "mlcache outbox", ALLOCSET_DEFAULT_SIZES);
	nestlevel = mlc_disguise_pin_formats();

	/* TRUNCATE also removes rows that the transaction does not see. */
	snapshot = RegisterSnapshot(GetLatestSnapshot());
	scan = mlc_table_beginscan(relation, snapshot);
	slot = table_slot_create(relation, NULL);
	for (; table_scan_getnextslot(scan, ForwardScanDirection, slot); count++)
	{
		MemoryContext old = MemoryContextSwitchTo(context);

		note_row(source, row_of(source, slot), event);
		MemoryContextSwitchTo(old);
		MemoryContextReset(context);
	}
	ExecDropSingleTupleTableSlot(slot);
	table_endscan(scan);
	UnregisterSnapshot(snapshot);
	mlc_disguise_unpin(nestlevel);
	MemoryContextDelete(context);
	return count;
}

void
mlc_outbox_trigger(TriggerData *trigger, FmgrInfo *function)
{
	OutboxSource *source = function->fn_extra;
	MlcSiteRow *row;
	int			nestlevel;

	if (bypassed)
	{
		mlc_unique_note(trigger);
		return;
	}
	mlc_objects_require();
	mlc_outbox_require_member();
	if (TRIGGER_FIRED_BY_TRUNCATE(trigger->tg_event))
	{
		(void) mlc_outbox_note_all(trigger->tg_relation, MLC_OUTBOX_DELETE);
		return;
	}
	if (source == NULL)
	{
		MemoryContext old = MemoryContextSwitchTo(function->fn_mcxt);

		function->fn_extra = source = describe(trigger->tg_relation);
		MemoryContextSwitchTo(old);
	}
	if (source->table == NULL)
		return;
	nestlevel = source->plain ? 0 : mlc_disguise_pin_formats();
	row = row_of(source, trigger->tg_trigslot);
	if (TRIGGER_FIRED_BY_UPDATE(trigger->tg_event))
		note_update(source, row, row_of(source, trigger->tg_newslot), trigger->tg_updatedcols);
	else if (TRIGGER_FIRED_BY_DELETE(trigger->tg_event))
		note_row(source, row, MLC_OUTBOX_DELETE);
	else
		note_row(source, row, insert_event(source));
	if (!source->plain)
		mlc_disguise_unpin(nestlevel);
}
