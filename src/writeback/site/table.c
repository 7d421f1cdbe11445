/*-------------------------------------------------------------------------
 *
 * writeback/site/table.c
 *	  A table that the sites share: its key, its columns and their names.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/table.h"
#include "access/xact.h"
#include "base/catalog.h"
#include "base/compat.h"
#include "base/strings.h"
#include "commands/trigger.h"
#include "executor/executor.h"
#include "writeback/merge/owner.h"
#include "writeback/merge/value.h"
#include "optimizer/optimizer.h"
#include "rewrite/rewriteHandler.h"
#include "rule/disguise.h"
#include "writeback/site/state.h"
#include "writeback/site/table.h"
#include "utils/acl.h"
#include "utils/builtins.h"
#include "utils/datum.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/rel.h"
#include "utils/typcache.h"

/* The end of the transaction resets both. */
static List *opened = NIL;
static const MlcSiteTable *disguised_as = NULL;

static void
add_column(MlcSiteTable *table, TupleDesc desc, int attnum)
{
	Form_pg_attribute attribute = TupleDescAttr(desc, attnum - 1);
	MlcSiteColumn *column = &table->columns[table->ncolumns];

	column->number = table->ncolumns++;
	column->attribute = attribute;
	column->has_no_nulls = MLC_HAS_NO_NULLS(desc, attnum);
	column->merge.name = NameStr(attribute->attname);
	column->merge.attnum = attribute->attnum;
	column->merge.typmod = attribute->atttypmod;
	column->merge.type = getBaseTypeAndTypmod(attribute->atttypid, &column->merge.typmod);
	column->merge.collation = attribute->attcollation;
	column->merge.how = MLC_MERGE_LAST;
	for (int i = 0; i < table->merge->ncolumns; i++)
		if (table->merge->columns[i].attnum == attribute->attnum)
		{
			column->merge.how = table->merge->columns[i].how;
			column->has_rule = true;
		}
}

/* A partition may have its own. */
static bool
has_code(Relation relation)
{
	const TupleConstr *constraints = RelationGetDescr(relation)->constr;
	bool		found = relation->rd_rel->relkind != RELKIND_RELATION || (constraints && constraints->num_check > 0);

	for (int i = 0; relation->trigdesc && i < relation->trigdesc->numtriggers; i++)
	{
		const Trigger *trigger = &relation->trigdesc->triggers[i];

		found |= (trigger->tgenabled == TRIGGER_FIRES_ALWAYS || trigger->tgenabled == TRIGGER_FIRES_ON_REPLICA) &&
			strncmp(trigger->tgname, "mlcache", strlen("mlcache")) != 0;
	}
	return found;
}

MlcSiteTable *
mlc_site_table_describe(Oid relid)
{
	MlcMergeTable *merge = mlc_merge_table_of_relation(relid);
	Relation	relation;

	if (merge == NULL || (relation = try_table_open(merge->rule->relid, AccessShareLock)) == NULL)
		return NULL;
	table_close(relation, NoLock);

	/* Whoever held the lock may have changed the rules. */
	merge = mlc_merge_table_of_relation(relid);
	return merge ? mlc_site_table_describe_as(merge) : NULL;
}

MlcSiteTable *
mlc_site_table_describe_as(const MlcMergeTable *merge)
{
	Relation	relation = table_open(merge->rule->relid, NoLock);
	TupleDesc	desc = CreateTupleDescCopyConstr(RelationGetDescr(relation));
	MlcSiteTable *table = palloc0(sizeof(MlcSiteTable));
	Bitmapset  *keys = NULL;

	table->has_code = has_code(relation);
	table_close(relation, NoLock);
	for (int i = 0; i < merge->nkeys; i++)
		if (TupleDescAttr(desc, merge->keys[i].attnum - 1)->attisdropped)
			return NULL;
	table->relid = merge->rule->relid;
	table->merge = merge;
	table->context = CurrentMemoryContext;
	table->nkeys = merge->nkeys;
	table->columns = palloc0(desc->natts * sizeof(MlcSiteColumn));
	for (int i = 0; i < merge->nkeys; i++)
	{
		add_column(table, desc, merge->keys[i].attnum);
		keys = bms_add_member(keys, merge->keys[i].attnum);
	}
	for (int i = 0; i < desc->natts; i++)
	{
		Form_pg_attribute attribute = TupleDescAttr(desc, i);

		if (!attribute->attisdropped && !attribute->attgenerated && !bms_is_member(i + 1, keys))
			add_column(table, desc, i + 1);
	}
	return table;
}

static void
read_names(MlcSiteTable *table)
{
	SPITupleTable *names = mlc_site_query("SELECT name, present, attnum = 0 FROM mlcache.site_name"
										  " WHERE relation = $1::oid AND name IS DISTINCT FROM present", "i", (int64) table->relid);

	table->name = quote_qualified_identifier(get_namespace_name(get_rel_namespace(table->relid)),
											 get_rel_name(table->relid));
	for (uint64 i = 0; i < names->numvals; i++)
	{
		char	   *name = mlc_site_text(names, i, 0);
		char	   *present = mlc_site_text(names, i, 1);
		MlcSiteColumn *column = present ? mlc_site_table_column(table, present) : NULL;

		if (DatumGetBool(mlc_site_field(names, i, 2)))
			table->former = lappend(table->former, name);
		else if (column)
			column->merge.former = lappend(column->merge.former, name);
		else
			table->dropped = lappend(table->dropped, name);
	}
}

bool
mlc_site_key_has_columns(const MlcSiteKey *key, const List *columns)
{
	bool		same = list_length(key->columns) == list_length(columns);

	for (int i = 0; same && i < list_length(columns); i++)
		same = list_nth(key->columns, i) == list_nth(columns, i);
	return same;
}

/* definition is the id of a rule, a space and its key.  Another rule may have had the same columns. */
static void
add_key(MlcSiteTable *table, int64 since, const char *definition)
{
	const MlcSiteKey *before = table->keys != NIL ? llast(table->keys) : NULL;
	MlcSiteKey *key = palloc0(sizeof(MlcSiteKey));
	MlcKeyError error;
	MlcTemplate *template = mlc_key_parse_any(strchr(definition, ' ') + 1, &error);

	if (template == NULL)
		elog(ERROR, "could not parse a former key of table %s", table->name);
	for (int i = 0; i < template->ncolumns; i++)
		key->columns = lappend(key->columns, mlc_site_table_column(table, template->columns[i]));
	key->since = before ? since : 0;
	if (before == NULL || !mlc_site_key_has_columns(before, key->columns))
		table->keys = lappend(table->keys, key);
}

static void
read_definitions(MlcSiteTable *table)
{
	SPITupleTable *found = mlc_site_query("SELECT attnum, since, definition, expression, zone, readable"
										  " FROM mlcache.site_definition WHERE relation = $1::oid ORDER BY 1, 2",
										  "i", (int64) table->relid);

	for (uint64 i = 0; i < found->numvals; i++)
	{
		AttrNumber	attnum = DatumGetInt16(mlc_site_field(found, i, 0));
		MlcSiteType *type = palloc0(sizeof(MlcSiteType));

		type->since = DatumGetInt64(mlc_site_field(found, i, 1));
		type->name = mlc_site_text(found, i, 2);
		type->expression = mlc_site_text(found, i, 3);
		type->zone = mlc_site_text(found, i, 4);
		type->readable = DatumGetBool(mlc_site_field(found, i, 5));
		if (attnum == 0)
			add_key(table, type->since, type->name);
		for (int j = 0; j < table->ncolumns; j++)
			if (table->columns[j].merge.attnum == attnum)
				table->columns[j].types = lappend(table->columns[j].types, type);
	}
	SPI_freetuptable(found);
}

static bool
is_readable(Oid relid)
{
	Oid			owner = mlc_catalog_owner(relid);

	return pg_class_aclcheck(relid, owner, ACL_SELECT) == ACLCHECK_OK &&
		DatumGetBool(DirectFunctionCall3(has_schema_privilege_id_id, ObjectIdGetDatum(owner),
										 ObjectIdGetDatum(get_rel_namespace(relid)), CStringGetTextDatum("USAGE")));
}

static void
forget(void *unused)
{
	opened = NIL;
	disguised_as = NULL;
}

void
mlc_site_table_close_all(void)
{
	forget(NULL);
}

MlcSiteTable *
mlc_site_table_open(Oid relid)
{
	MlcSiteTable *table;
	MemoryContext old;
	ListCell   *lc;

	foreach(lc, opened)
		if (((MlcSiteTable *) lfirst(lc))->relid == relid)
		return lfirst(lc);
	mlc_site_table_become(NULL);
	old = MemoryContextSwitchTo(TopTransactionContext);
	if ((table = mlc_site_table_describe(relid)) != NULL)
	{
		MemoryContextCallback *callback = palloc0(sizeof(MemoryContextCallback));

		callback->func = forget;
		MemoryContextRegisterResetCallback(TopTransactionContext, callback);
		read_names(table);
		read_definitions(table);
		table->readable = is_readable(table->relid);
		opened = lappend(opened, table);
	}
	MemoryContextSwitchTo(old);
	return table;
}

MlcSiteColumn *
mlc_site_table_column(const MlcSiteTable *table, const char *name)
{
	for (int i = 0; i < table->ncolumns; i++)
		if (strcmp(table->columns[i].merge.name, name) == 0 ||
			mlc_strings_contain(table->columns[i].merge.former, name))
			return &table->columns[i];
	return NULL;
}

bool
mlc_site_table_dropped(const MlcSiteTable *table, const char *name)
{
	return mlc_strings_contain(table->dropped, name);
}

char *
mlc_site_table_print(MlcSiteTable *table, MlcSiteColumn *column, NullableDatum value)
{
	if (value.isnull)
		return NULL;
	if (!OidIsValid(column->output.fn_oid))
	{
		Oid			function;
		bool		varlena;

		getTypeOutputInfo(column->merge.type, &function, &varlena);
		fmgr_info_cxt(function, &column->output, table->context);
	}
	return OutputFunctionCall(&column->output, value.value);
}

NullableDatum
mlc_site_table_parse(MlcSiteTable *table, MlcSiteColumn *column, const char *text)
{
	NullableDatum value = {.isnull = text == NULL};

	if (!OidIsValid(column->input.fn_oid))
	{
		Oid			function;

		getTypeInputInfo(column->attribute->atttypid, &function, &column->ioparam);
		fmgr_info_cxt(function, &column->input, table->context);
	}
	value.value = InputFunctionCall(&column->input, unconstify(char *, text),
									column->ioparam, column->attribute->atttypmod);
	return value;
}

/* Input functions round in silence where the origin's type is more precise. */
static bool
is_rounded(MlcSiteTable *table, MlcSiteColumn *column, const char *text, NullableDatum value)
{
	Oid			type = column->merge.type;
	FmgrInfo   *equal;

	if (type == DATEOID)
		return strchr(text, ':') && !DatumGetBool(DirectFunctionCall2(date_eq_timestamp, value.value,
																	  mlc_value_input(TIMESTAMPOID, -1, text)));
	if (type == FLOAT4OID && column->merge.how != MLC_MERGE_SUM)
		return !DatumGetBool(DirectFunctionCall2(float8eq, mlc_value_input(FLOAT8OID, -1, text),
												 mlc_value_input(FLOAT8OID, -1, mlc_site_table_print(table, column, value))));
	if (column->merge.typmod < 0 || OidIsValid(column->merge.collation) || type >= FirstNormalObjectId)
		return false;
	equal = &lookup_type_cache(type, TYPECACHE_EQ_OPR_FINFO)->eq_opr_finfo;
	return OidIsValid(equal->fn_oid) && !DatumGetBool(FunctionCall2(equal, value.value, mlc_value_input(type, -1, text)));
}

NullableDatum
mlc_site_table_parse_exactly(MlcSiteTable *table, MlcSiteColumn *column, const char *text)
{
	NullableDatum value = mlc_site_table_parse(table, column, text);

	if (text && is_rounded(table, column, text, value))
		ereport(ERROR,
				(errcode(ERRCODE_NUMERIC_VALUE_OUT_OF_RANGE),
				 errmsg("column \"%s\" of type %s would round the value", column->merge.name,
						format_type_with_typemod(column->merge.type, column->merge.typmod))));
	return value;
}

static Expr *
default_of(MlcSiteTable *table, MlcSiteColumn *column)
{
	if (!column->knows_default)
	{
		MemoryContext old = MemoryContextSwitchTo(table->context);
		Relation	relation = table_open(table->relid, NoLock);
		Expr	   *expr = (Expr *) build_column_default(relation, column->merge.attnum);

		column->default_expr = expr ? expression_planner(expr) : NULL;
		column->knows_default = true;
		table_close(relation, NoLock);
		MemoryContextSwitchTo(old);
	}
	return column->default_expr;
}

NullableDatum
mlc_site_table_default(MlcSiteTable *table, MlcSiteColumn *column)
{
	Expr	   *expr = default_of(table, column);
	Const	   *result;
	NullableDatum value;

	if (expr == NULL)
		return mlc_site_table_parse(table, column, NULL);
	result = (Const *) evaluate_expr(expr, column->attribute->atttypid, -1, InvalidOid);
	value.value = result->constvalue;
	value.isnull = result->constisnull;
	return value;
}

char *
mlc_site_table_constant(MlcSiteTable *table, MlcSiteColumn *column)
{
	Expr	   *expr = default_of(table, column);
	NullableDatum value;

	while (expr && IsA(expr, CoerceToDomain))
		expr = ((CoerceToDomain *) expr)->arg;
	if (expr == NULL || !IsA(expr, Const))
		return NULL;
	value.value = ((Const *) expr)->constvalue;
	value.isnull = ((Const *) expr)->constisnull;
	return mlc_site_table_print(table, column, value);
}

int
mlc_site_table_set(MlcSiteTable *table)
{
	if (table->settings == NIL)
	{
		MemoryContext old = MemoryContextSwitchTo(table->context);

		table->settings = mlc_owner_settings(table->relid);
		MemoryContextSwitchTo(old);
	}
	return mlc_owner_set(table->settings);
}

void
mlc_site_table_become(const MlcSiteTable *table)
{
	static MlcDisguise disguise;
	static SubTransactionId since;

	/* An error has restored the role already. */
	if (disguised_as && !SubTransactionIsActive(since))
		disguised_as = NULL;
	if (table == disguised_as)
		return;
	if (disguised_as)
		mlc_disguise_take_off(&disguise);
	disguised_as = table;
	since = GetCurrentSubTransactionId();
	if (table)
		mlc_owner_put_on(&disguise, table->merge);
}
