/*-------------------------------------------------------------------------
 *
 * writeback/merge/overlay.c
 *	  Showing a row with the changes that are not in its table yet.
 *
 * A cached copy cannot tell which queued changes it holds.  So a key that was queued
 * lately is read from its table, under the same snapshot as the queue.
 *
 * The members of the row's JSON that have changed are replaced, and the rest stays
 * letter by letter.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/table.h"
#include "access/xact.h"
#include "access/xlog.h"
#include "base/compat.h"
#include "base/list.h"
#include "base/subxact.h"
#include "catalog/pg_type.h"
#include "writeback/merge/divide.h"
#include "writeback/merge/flush.h"
#include "writeback/merge/horizon.h"
#include "writeback/merge/overlay.h"
#include "writeback/merge/owner.h"
#include "writeback/merge/queue.h"
#include "writeback/merge/removal.h"
#include "writeback/merge/rows.h"
#include "writeback/merge/stamp.h"
#include "nodes/makefuncs.h"
#include "rewrite/rewriteHandler.h"
#include "rule/disguise.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/json.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"
#include "utils/snapmgr.h"

#define MAX_HALVINGS 16

typedef struct OverlayWork
{
	const MlcMergeTable *table;
	MlcChange  *change;
	const char *json;			/* NULL: there is no row */
	int			halvings;		/* that are left */
} OverlayWork;

/* How far the flusher had come when this transaction first read. */
static int64 emptied = 0;
static MlcFlushSweep sweep;
static TimestampTz emptied_for = 0;

/* The shared memory of a standby knows nothing of the queue. */
static bool
is_queued_on_standby(const char *key, uint32 keylen)
{
	bool		queued;

	if (mlc_merge_table_of_key(key, keylen) == NULL)
		return false;
	PushActiveSnapshot(GetTransactionSnapshot());
	queued = mlc_queue_of_key(pnstrdup(key, keylen), 0, 0) != NIL;
	PopActiveSnapshot();
	return queued;
}

bool
mlc_overlay_is_queued(const char *key, uint32 keylen)
{
	MlcFlushShared *shared;
	MlcMergeTable *table;
	uint64		touched;

	if (likely(mlc_merge_tables() == NIL))
		return false;
	if (mlc_shared == NULL || RecoveryInProgress())
		return is_queued_on_standby(key, keylen);
	shared = mlc_flush_here();
	if (emptied_for != GetCurrentTransactionStartTimestamp())
	{
		emptied_for = GetCurrentTransactionStartTimestamp();
		emptied = pg_atomic_read_u64(&shared->all.emptied);
		mlc_flush_get_sweep(&sweep);
	}
	touched = mlc_flush_touched(mlc_queue_hash(key, keylen));
	if (touched < pg_atomic_read_u64(&shared->all.shown))
		return false;
	table = mlc_merge_table_of_key(key, keylen);
	return table && touched >= pg_atomic_read_u64(&mlc_flush_lane(table->rule->id)->shown);
}

static char *
json_of(Oid type, NullableDatum value)
{
	FmgrInfo	function;

	if (value.isnull)
		return "null";
	fmgr_info(F_TO_JSON, &function);
	function.fn_expr = (Node *) makeFuncExpr(F_TO_JSON, JSONOID, list_make1(makeNullConst(type, -1, InvalidOid)),
											 InvalidOid, InvalidOid, COERCE_EXPLICIT_CALL);
	return TextDatumGetCString(FunctionCall1(&function, value.value));
}

/* Returns the end of the name or value that begins here, within an object. */
static const char *
skip_json(const char *at)
{
	bool		quoted = false;

	for (int depth = 0; *at && (quoted || depth > 0 || strchr(":,}", *at) == NULL); at++)
	{
		if (*at == '\\' && at[1])
			at++;
		else if (*at == '"')
			quoted = !quoted;
		else if (!quoted)
			depth += (*at == '{' || *at == '[') - (*at == '}' || *at == ']');
	}
	return at;
}

/* The new value, if the column's type takes it. */
static char *
merged_json(Oid relid, const MlcMergeColumn *column, NullableDatum old, const MlcMergeValue *operand)
{
	NullableDatum new = mlc_value_merge(column, old, operand);
	Oid			declared = get_atttype(relid, column->attnum);

	if (column->type == NUMERICOID && !new.isnull)
		new.value = DirectFunctionCall2(numeric, new.value, Int32GetDatum(column->typmod));
	if (declared != column->type)
		domain_check(new.value, new.isnull, declared, NULL, NULL);
	return json_of(column->type, new);
}

static const char *
merge_member(const char *json, Oid relid, const MlcMergeColumn *column, const MlcMergeValue *operand)
{
	const char *end = json;

	while (*end == '{' || *end == ',')
	{
		const char *colon = skip_json(end + 1);
		char	   *name = mlc_value_from_json_text(TEXTOID, pnstrdup(end + 1, colon - end - 1));
		NullableDatum old = {0, true};
		char	   *text = NULL;

		if (*colon != ':' || name == NULL)
			break;
		end = skip_json(colon + 1);
		if (strcmp(name, column->name) != 0)
			continue;
		if (column->how != MLC_MERGE_LAST)
			text = mlc_value_from_json_text(column->type, pnstrdup(colon + 1, end - colon - 1));
		if (text)
			old.value = mlc_value_input(column->type, -1, text);
		old.isnull = text == NULL;
		return psprintf("%.*s:%s%s", (int) (colon - json), json,
						merged_json(relid, column, old, operand), end);
	}
	return json;
}

/* A column of a row that is yet to be inserted; NULL if the table will refuse it. */
static char *
fresh_member(const MlcMergeTable *table, const MlcMergeRow *row, Relation relation, Form_pg_attribute form, List *settings)
{
	MlcMergeColumn *column = mlc_merge_column(table, NameStr(form->attname));
	bool		changed = column && row->values[column - table->columns].present;
	NullableDatum value = {0, false};
	int			nestlevel;

	for (int i = 0; i < table->nkeys; i++)
		if (table->keys[i].attnum == form->attnum)
		{
			value.value = row->keys[i];
			return json_of(form->atttypid, value);
		}
	if (!changed && form->attnotnull && build_column_default(relation, form->attnum) == NULL)
		return NULL;
	nestlevel = mlc_owner_set(settings);
	value = mlc_value_default(relation, form->attnum, !changed);
	mlc_owner_unset(nestlevel);
	return json_of(form->atttypid, value);
}

static char *
fresh_row(const MlcMergeTable *table, const MlcMergeRow *row)
{
	MlcRule    *rule = table->rule;
	Relation	relation = table_open(rule->relid, AccessShareLock);
	TupleDesc	desc = RelationGetDescr(relation);
	char	  **members = palloc0(sizeof(char *) * desc->natts);
	List	   *settings = mlc_owner_settings(rule->relid);
	bool		possible = true;
	StringInfoData out;

	for (int i = 0; i < desc->natts && possible; i++)
		if (!TupleDescAttr(desc, i)->attisdropped)
			possible = (members[i] = fresh_member(table, row, relation, TupleDescAttr(desc, i), settings)) != NULL;
	initStringInfo(&out);
	for (int i = 0; i < (rule->ncolumns > 0 ? rule->ncolumns : desc->natts); i++)
	{
		int			at = rule->ncolumns > 0 ? get_attnum(rule->relid, rule->columns[i]) - 1 : i;

		if (at < 0 || members[at] == NULL)
			continue;
		appendStringInfoChar(&out, out.len > 0 ? ',' : '{');
		escape_json(&out, NameStr(TupleDescAttr(desc, at)->attname));
		appendStringInfo(&out, ":%s", members[at]);
	}
	appendStringInfoChar(&out, '}');
	table_close(relation, NoLock);
	return possible ? out.data : NULL;
}

static void
show(void *arg)
{
	OverlayWork *work = arg;
	const MlcMergeTable *table = work->table;
	const char *json = work->json;
	MlcDisguise disguise;
	MlcMergeRow *row;

	mlc_owner_put_on(&disguise, table);
	row = mlc_rows_read(table, work->change);

	/* Under a filter, the row may exist although it is not shown. */
	if (json == NULL && work->change->may_insert && table->rule->filter == NULL && mlc_removal_is_final(table) == NULL)
	{
		MlcChange  *change = work->change;
		MlcRemoval	removed = mlc_removal_time(mlc_removal_truncations(table), change, row->keys);
		int			all = list_length(change->operands);

		change->operands = mlc_change_select(change, false);
		change->operands = mlc_removal_select(change, removed, false);
		if (list_length(change->operands) < all)
			row = mlc_rows_read(table, change);
		if (change->operands != NIL)
			json = fresh_row(table, row);
	}
	for (int i = 0; json && i < table->ncolumns; i++)
		if (row->values[i].present && mlc_stamp_beats(row->key, &table->columns[i], row->values[i].stamp) == 0)
			json = merge_member(json, table->rule->relid, &table->columns[i], &row->values[i]);
	mlc_disguise_take_off(&disguise);
	work->json = json;
}

/* Shows what the table will take of these changes, dividing them as the flusher will. */
static void
show_parts(OverlayWork *work, List *parts)
{
	work->change = linitial(mlc_change_gather(parts));
	if (mlc_subxact_try(show, work) == NULL)
		return;
	work->change = linitial(mlc_change_gather(parts));
	foreach_ptr(List, side, mlc_divide(work->table, work->change, &work->halvings))
		show_parts(work, side);
}

/* The queued changes, without what a DELETE has voided. */
static List *
survivors_of(List *changes)
{
	MlcChange  *whole = changes != NIL ? linitial(mlc_change_gather(changes)) : NULL;
	List	   *survivors = NIL;

	if (whole == NULL || list_length(mlc_stamp_survivors(whole)) == list_length(whole->operands))
		return changes;
	foreach_ptr(MlcChange, change, changes)
		if ((change->operands = mlc_stamp_survivors(change)) != NIL)
		survivors = lappend(survivors, change);
	return survivors;
}

text *
mlc_overlay(const MlcMergeTable *table, const char *key, uint32 keylen, text * row, List *changes)
{
	OverlayWork work = {.table = table,.halvings = MAX_HALVINGS};
	List	   *waiting;

	if (IsolationUsesXactSnapshot())
		waiting = mlc_queue_of_key(pnstrdup(key, keylen), 0, 0);
	else
		waiting = mlc_queue_of_key(pnstrdup(key, keylen), emptied, mlc_horizon_start(&sweep, table->rule->id));
	waiting = list_concat(survivors_of(waiting), changes);
	if (waiting == NIL)
		return row;
	work.json = row ? text_to_cstring(row) : NULL;

	/* A change that fails here will be rejected, and reported then. */
	show_parts(&work, waiting);
	return work.json ? cstring_to_text(work.json) : NULL;
}
