/*-------------------------------------------------------------------------
 *
 * audit/rows.c
 *	  Rows of many keys at once, as the rule's loader gives them.
 *
 * A rule that caches the row is read by one join of the keys, as an array of
 * each column, with the table; a rule with a loader of its own key by key.
 * The primary of a foreign table is asked over a connection of our own.
 *
 * This file opens and closes the rows.  rows_query.c writes their queries, rows_load.c
 * finds the rows of keys, rows_count.c counts them, and rows_scan.c reads the whole table.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/table.h"
#include "audit/rows.h"
#include "audit/rows_state.h"
#include "base/list.h"
#include "catalog/pg_type.h"
#include "ddl/rebind.h"
#include "ddl/unique.h"
#include "delivery/remote/tables.h"
#include "document/view.h"
#include "miscadmin.h"
#include "model/keytype.h"
#include "parser/parse_coerce.h"
#include "rule/access.h"
#include "rule/equal.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"

static void
look_at_columns(MlcRows *rows)
{
	MlcBinding	binding;
	const char *missing;

	if (!mlc_bind_rule(rows->rule, rows->relation, &binding, &missing))
		ereport(ERROR,
				(errcode(ERRCODE_UNDEFINED_COLUMN),
				 errmsg("column \"%s\" of cache rule %d does not exist",
						missing, rows->rule->id)));
	rows->ncolumns = rows->rule->template->ncolumns;
	rows->exact = true;
	for (int i = 0; i < rows->ncolumns; i++)
	{
		Form_pg_attribute att = TupleDescAttr(RelationGetDescr(rows->relation),
											  binding.attnums[i] - 1);
		MlcKeyColumn *column = &rows->columns[i];
		Oid			function;
		bool		varlena;

		column->type = att->atttypid;
		column->typmod = att->atttypmod;

		/* A SELECT would not run the checks of a domain as the caller. */
		if (rows->as_texts)
			column->type = getBaseTypeAndTypmod(column->type, &column->typmod);
		column->array_type = get_array_type(column->type);
		get_typlenbyvalalign(att->atttypid, &column->len, &column->byval,
							 &column->align);
		getTypeInputInfo(column->type, &function, &column->ioparam);
		fmgr_info_cxt(function, &column->input, rows->context);
		getTypeOutputInfo(att->atttypid, &function, &varlena);
		fmgr_info_cxt(function, &column->output, rows->context);
		rows->exact = rows->exact &&
			mlc_equal_is_exact(att->atttypid, att->attcollation);
	}
	rows->unique = mlc_unique_covers(rows->relation, binding.attnums, rows->ncolumns);
	rows->comparable = rows->as_caller || rows->rule->loader != NULL || rows->unique;
}

static MlcRows *
open_rows(MlcRule *rule, bool probes, bool as_caller)
{
	MemoryContext context = AllocSetContextCreate(CurrentMemoryContext,
												  "mlcache audit rows",
												  ALLOCSET_DEFAULT_SIZES);
	MemoryContext old = MemoryContextSwitchTo(context);
	MlcRows    *rows = palloc0(sizeof(MlcRows));
	MlcDisguise disguise;

	rows->rule = rule;
	rows->as_caller = rows->as_texts = as_caller;
	rows->context = context;
	rows->batch = AllocSetContextCreate(context, "mlcache audit batch",
										ALLOCSET_DEFAULT_SIZES);
	(void) mlc_access_lock(rule, true);
	rows->relation = table_open(rule->relid, NoLock);
	look_at_columns(rows);
	if (rule->document && rule->template->verbatim && !mlc_rebind_is_empty(rule->relid))
		rows->is_prefix = (!probes || mlc_keytype_has_text(rule->template)) && !mlc_view_selects_by_key(rule->relid);
	rows->is_sample = probes;
	rows->probes = probes || (rule->template->verbatim && !rows->comparable);
	mlc_rows_switch_role(&disguise, rows);
	SPI_connect();
	rows->hidden = !as_caller && rule->template->verbatim && mlc_access_hides_rows(rule, GetUserId());
	if (rule->loader == NULL && rows->ncolumns > 0 && !rows->hidden)
		mlc_rows_prepare_join(rows);
	if (rows->plan && rows->probes && rows->relation->rd_rel->relkind == RELKIND_FOREIGN_TABLE)
	{
		MemoryContextSwitchTo(context);
		rows->remote = mlc_remote_probe_open(rule, rows->exact);
	}
	mlc_disguise_take_off(&disguise);
	MemoryContextSwitchTo(old);
	return rows;
}

MlcRows *
mlc_rows_open(MlcRule *rule)
{
	return open_rows(rule, false, false);
}

MlcRows *
mlc_rows_open_probe(MlcRule *rule)
{
	return open_rows(rule, true, false);
}

MlcRows *
mlc_rows_open_as_caller(MlcRule *rule)
{
	return open_rows(rule, false, true);
}

static void
open_lookup(MlcRows *rows)
{
	if (rows->primary && (rows->plan || rows->ncolumns == 0))
		rows->lookup = mlc_remote_lookup_open(rows->primary, rows->rule, mlc_rows_payload_on_primary(rows), rows->exact);
}

MlcRows *
mlc_rows_open_by_id(MlcRows *parent, List *names)
{
	MemoryContext old = MemoryContextSwitchTo(parent->context);
	MlcRows    *rows = palloc0(sizeof(MlcRows));
	MlcTemplate *template = palloc0(sizeof(MlcTemplate));
	bool		can_look_up = true;
	MlcDisguise disguise;

	foreach_ptr(char, name, names)
		template->columns[template->ncolumns++] = name;
	rows->rule = palloc0(sizeof(MlcRule));
	rows->rule->id = parent->rule->id;
	rows->rule->relid = parent->rule->relid;
	rows->rule->template = template;
	rows->relation = parent->relation;
	rows->context = parent->context;
	rows->batch = AllocSetContextCreate(rows->context, "mlcache audit batch", ALLOCSET_DEFAULT_SIZES);
	rows->as_caller = parent->as_caller;
	rows->as_texts = rows->by_id = true;
	look_at_columns(rows);

	/* Any spelling of an id will do. */
	rows->exact = true;
	mlc_rows_switch_role(&disguise, rows);
	for (int i = 0; i < rows->ncolumns; i++)
	{
		can_look_up &= mlc_rows_may_read(rows, get_attnum(rows->rule->relid, template->columns[i]));
		can_look_up &= OidIsValid(rows->columns[i].array_type);
	}
	mlc_disguise_take_off(&disguise);
	rows->primary = parent->primary;
	MemoryContextSwitchTo(old);
	return can_look_up ? rows : NULL;
}

bool
mlc_rows_want(MlcRows *rows, const Bitmapset *attnums)
{
	MemoryContext old;
	MlcDisguise disguise;

	if (!rows->as_texts || (rows->plan && bms_is_subset(attnums, rows->wanted)))
		return false;
	old = MemoryContextSwitchTo(rows->context);
	rows->wanted = bms_add_members(rows->wanted, attnums);
	if (rows->plan)
		SPI_freeplan(rows->plan);
	mlc_rows_switch_role(&disguise, rows);
	mlc_rows_prepare_join(rows);
	mlc_disguise_take_off(&disguise);
	MemoryContextSwitchTo(rows->context);
	open_lookup(rows);
	MemoryContextSwitchTo(old);
	return true;
}

MlcRemoteTable *
mlc_rows_use_primary(MlcRows *rows, bool is_restrained)
{
	MemoryContext old = MemoryContextSwitchTo(rows->context);

	Assert(rows->as_caller);
	if (rows->relation->rd_rel->relkind == RELKIND_FOREIGN_TABLE)
		rows->primary = mlc_remote_table_open(rows->rule, is_restrained);
	if (rows->primary)
		rows->unique = rows->primary->is_key_unique;
	open_lookup(rows);
	MemoryContextSwitchTo(old);
	return rows->primary;
}

Bitmapset *
mlc_rows_primary_key(MlcRows *rows)
{
	return rows->primary ? rows->primary->key : RelationGetIndexAttrBitmap(rows->relation, INDEX_ATTR_BITMAP_PRIMARY_KEY);
}

void
mlc_rows_close(MlcRows *rows)
{
	MemoryContext old = CurrentMemoryContext;

	SPI_finish();
	MemoryContextSwitchTo(old);
	table_close(rows->relation, NoLock);
	MemoryContextDelete(rows->context);
}

bool
mlc_rows_are_comparable(MlcRows *rows)
{
	return rows->comparable;
}

bool
mlc_rows_are_unique(MlcRows *rows)
{
	return rows->unique;
}

bool
mlc_rows_are_indexed(MlcRows *rows)
{
	bool		is_indexed = rows->unique || rows->ncolumns == 0;
	List	   *indexes = RelationGetIndexList(rows->relation);
	ListCell   *lc;

	foreach(lc, indexes)
	{
		Relation	index = index_open(lfirst_oid(lc), AccessShareLock);
		bool		has_all_rows = index->rd_index->indisvalid && RelationGetIndexPredicate(index) == NIL;

		for (int i = 0; i < rows->ncolumns && has_all_rows; i++)
			is_indexed |= index->rd_index->indkey.values[0] == get_attnum(rows->rule->relid, rows->rule->template->columns[i]);
		index_close(index, AccessShareLock);
	}
	return is_indexed;
}

bool
mlc_rows_have_exact_keys(MlcRows *rows)
{
	return rows->exact;
}

bool
mlc_rows_keys_may_be_secret(const MlcRule *rule)
{
	for (int i = 0; i < rule->template->ncolumns; i++)
	{
		Oid			type = get_atttype(rule->relid, get_attnum(rule->relid, rule->template->columns[i]));

		if (!OidIsValid(type) || TypeCategory(type) == TYPCATEGORY_STRING || getBaseType(type) == UUIDOID)
			return true;
	}
	return false;
}
