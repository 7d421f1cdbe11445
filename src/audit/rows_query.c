/*-------------------------------------------------------------------------
 *
 * audit/rows_query.c
 *	  The queries that read the rows of keys, and the role and settings under which they run.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "audit/rows.h"
#include "audit/rows_state.h"
#include "base/guc.h"
#include "catalog/pg_type.h"
#include "delivery/remote/tables.h"
#include "miscadmin.h"
#include "parser/parse_coerce.h"
#include "read/load.h"
#include "rule/access.h"
#include "rule/equal.h"
#include "utils/acl.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/lsyscache.h"

#define LARGEST_OPAQUE 2000		/* stored bytes of a bytea or the like that is
								 * read */
#define LARGEST_UNWANTED 100	/* likewise */

/* So many bytes of columns fit into a jsonb, together with their names. */
#define LARGEST_TEXTS (JENTRY_OFFLENMASK - 1024 * 1024)

/*
 * A plan for each page would scan all of a small table, and takes the square of the partitions.
 * A single plan knows no keys, so it must suit any: a lookup in the unique index for each.
 */
static bool
plans_once(MlcRows *rows)
{
	if (rows->relation->rd_rel->relkind == RELKIND_FOREIGN_TABLE || !rows->unique || rows->probes)
		return false;

	/* A policy may keep the join from using the index. */
	return !rows->as_caller || !mlc_access_hides_rows(rows->rule, GetUserId());
}

/* Usually as the owner; and the few keys of a page are looked up, whatever it costs. */
void
mlc_rows_switch_role(MlcDisguise *disguise, MlcRows *rows)
{
	if (rows->as_caller)
	{
		GetUserIdAndSecContext(&disguise->userid, &disguise->sec_context);
		disguise->nestlevel = mlc_disguise_pin_formats();
	}
	else
		mlc_disguise_put_on(disguise, rows->rule->relid);

	/*
	 * The planner counts all partitions for each key, and would have each
	 * page compiled.
	 */
	mlc_guc_pin("jit", "off");
	if (rows->probes || (rows->as_caller && !plans_once(rows)))
		return;					/* there may be no index */
	mlc_guc_pin("enable_hashjoin", "off");
	mlc_guc_pin("enable_mergejoin", "off");
}

bool
mlc_rows_may_read(const MlcRows *rows, AttrNumber attnum)
{
	if (rows->primary && !bms_is_member(attnum, rows->primary->readable))
		return false;
	return pg_class_aclcheck(rows->rule->relid, GetUserId(), ACL_SELECT) == ACLCHECK_OK ||
		pg_attribute_aclcheck(rows->rule->relid, attnum, GetUserId(), ACL_SELECT) == ACLCHECK_OK;
}

/*
 * Of a type such as bytea or geometry, whose large values no comparison can use, only small ones
 * are read.  Of a column that is not wanted, it only matters whether it is null or empty.
 */
static void
append_text(const MlcRows *rows, Form_pg_attribute attribute, bool on_primary, StringInfo query)
{
	const char *local = NameStr(attribute->attname);
	const char *name = quote_identifier(on_primary ? mlc_followed_column(rows->rule->relid, local) : local);
	Oid			type = getBaseType(attribute->atttypid);
	int			largest = 0;

	if (attribute->attlen < 0 && !bms_is_member(attribute->attnum, rows->wanted))
		largest = LARGEST_UNWANTED;
	else if (TypeCategory(type) == TYPCATEGORY_USER && type != JSONOID && type != JSONBOID)
		largest = LARGEST_OPAQUE;
	appendStringInfoString(query, "CASE ");
	if (largest > 0)
		appendStringInfo(query, "WHEN pg_catalog.pg_column_size(r.%s) OPERATOR(pg_catalog.>) %d THEN '" MLC_ROWS_LARGE "' ", name, largest);

	/* IS NOT NULL would look at the fields of a composite value. */
	appendStringInfo(query, "WHEN r.%s IS DISTINCT FROM NULL THEN pg_catalog.concat(r.%s) END", name, name);
}

/* Returns an array of the readable columns as texts, so that no cast to json is run.  *names gets an array of their names. */
static char *
texts_array(const MlcRows *rows, bool on_primary, char **names)
{
	StringInfo	literals = makeStringInfo();
	StringInfo	texts = makeStringInfo();

	for (int i = 0; i < RelationGetNumberOfAttributes(rows->relation); i++)
	{
		Form_pg_attribute attribute = TupleDescAttr(RelationGetDescr(rows->relation), i);

		if (attribute->attisdropped || !mlc_rows_may_read(rows, attribute->attnum))
			continue;
		appendStringInfo(literals, "%s%s", texts->len > 0 ? ", " : "", quote_literal_cstr(NameStr(attribute->attname)));
		appendStringInfoString(texts, texts->len > 0 ? ", " : "");
		append_text(rows, attribute, on_primary, texts);
	}
	*names = psprintf("ARRAY[%s]::pg_catalog.text[]", literals->data);
	return psprintf("ARRAY[%s]::pg_catalog.text[] COLLATE pg_catalog.\"C\"", texts->data);
}

char *
mlc_rows_payload_on_primary(const MlcRows *rows)
{
	char	   *names;
	char	   *texts = texts_array(rows, true, &names);

	return psprintf("pg_catalog.json_object(%s, %s)", names, texts);
}

/*
 * The select list for a join that gives texts, which groups by key since no index need be unique.
 * The payload is a jsonb, which nobody has to print or parse.  A key with several rows, or with one
 * that is too large, gets a null.  The last column says whether the row is abridged.
 */
static void
append_text_targets(MlcRows *rows, StringInfo query)
{
	MlcRule    *rule = rows->rule;
	bool		has_xmin = rows->relation->rd_rel->relkind != RELKIND_FOREIGN_TABLE &&
	pg_class_aclcheck(rule->relid, GetUserId(), ACL_SELECT) == ACLCHECK_OK;
	char	   *names;
	char	   *texts = psprintf("pg_catalog.min(%s)", texts_array(rows, false, &names));

	appendStringInfo(query, "SELECT %s::pg_catalog.xid, '(0,1)'::pg_catalog.tid, 0::pg_catalog.oid,"
					 " CASE WHEN pg_catalog.count(*) OPERATOR(pg_catalog.=) 1"
					 " AND pg_catalog.pg_column_size(%s) OPERATOR(pg_catalog.<) %d THEN pg_catalog.jsonb_object(%s, %s) END, k.n",
					 has_xmin ? "pg_catalog.min(r.xmin::pg_catalog.text)" : "'0'", texts, LARGEST_TEXTS, names, texts);
	for (int i = 0; i < rows->ncolumns && !rows->exact; i++)
		appendStringInfo(query, ", pg_catalog.min(pg_catalog.concat(r.%s))", quote_identifier(rule->template->columns[i]));
	appendStringInfo(query, ", ('" MLC_ROWS_LARGE "' OPERATOR(pg_catalog.=) ANY (%s)) IS TRUE", texts);
}

/* Appends the keys as k, with a column c1, c2 and so on for each parameter, and their number n. */
static void
append_from_keys(const MlcRows *rows, StringInfo query)
{
	/* In FROM, unnest() would spread a composite value over several columns. */
	appendStringInfoString(query, " FROM (SELECT ");
	for (int i = 0; i < rows->ncolumns; i++)
		appendStringInfo(query, "pg_catalog.unnest($%d) AS c%d, ", i + 1, i + 1);
	appendStringInfo(query, "pg_catalog.generate_series(1, %s::pg_catalog.int8) AS n) k",
					 rows->ncolumns > 0 ? "pg_catalog.cardinality($1)" : "1");
}

static char *
join_query(MlcRows *rows)
{
	MlcRule    *rule = rows->rule;
	bool		any_row = rows->probes && rows->exact;
	StringInfoData query;

	initStringInfo(&query);
	if (rows->probes)
	{
		/* concat() gives the text of the type's output function. */
		appendStringInfoString(&query, "SELECT DISTINCT k.n");
		for (int i = 0; i < rows->ncolumns && !rows->exact; i++)
			appendStringInfo(&query, ", pg_catalog.concat(r.%s) COLLATE pg_catalog.\"C\"",
							 quote_identifier(rule->template->columns[i]));
	}
	else if (rows->as_texts)
		append_text_targets(rows, &query);
	else
	{
		appendStringInfoString(&query, "SELECT r.xmin, r.ctid, r.tableoid, ");
		mlc_load_payload(rule, &query);
		appendStringInfoString(&query, ", k.n");
		for (int i = 0; i < rows->ncolumns && !rows->exact; i++)
			appendStringInfo(&query, ", r.%s",
							 quote_identifier(rule->template->columns[i]));
	}
	append_from_keys(rows, &query);
	appendStringInfoString(&query, any_row ? " WHERE EXISTS (SELECT FROM " : " JOIN ");
	mlc_load_table(rule, &query);
	appendStringInfoString(&query, any_row ? " WHERE " : " ON (");
	for (int i = 0; i < rows->ncolumns; i++)
	{
		appendStringInfoString(&query, i > 0 ? " AND " : "");
		mlc_equal_append(rule, i, psprintf("k.c%d", i + 1), &query);

		/* postgres_fdw sends this to the primary, but not the join. */
		if (rows->relation->rd_rel->relkind == RELKIND_FOREIGN_TABLE)
			appendStringInfo(&query, " AND r.%s OPERATOR(pg_catalog.=) ANY ($%d)",
							 quote_identifier(rule->template->columns[i]), i + 1);
	}
	appendStringInfoString(&query, rows->as_texts ? ") GROUP BY k.n" : ")");
	return query.data;
}

char *
mlc_rows_count_query(MlcRows *rows, int64 limit)
{
	StringInfo	query = makeStringInfo();

	appendStringInfoString(query, "SELECT k.n, pg_catalog.count(*)");
	append_from_keys(rows, query);
	appendStringInfoString(query, ", LATERAL (SELECT FROM ");
	mlc_load_table(rows->rule, query);
	for (int i = 0; i < rows->ncolumns; i++)
	{
		appendStringInfoString(query, i > 0 ? " AND " : " WHERE ");
		mlc_equal_append(rows->rule, i, psprintf("k.c%d", i + 1), query);
	}

	/* Without an index, one scan must serve all keys. */
	if (mlc_rows_are_indexed(rows))
		appendStringInfo(query, " LIMIT " INT64_FORMAT, limit);
	appendStringInfoString(query, ") found GROUP BY k.n");
	return query->data;
}

SPIPlanPtr
mlc_rows_check_plan(MlcRows *rows, SPIPlanPtr plan)
{
	if (plan == NULL)
		ereport(ERROR,
				(errcode(ERRCODE_INTERNAL_ERROR),
				 errmsg("could not prepare the audit of cache rule %d: %s",
						rows->rule->id, SPI_result_code_string(SPI_result))));
	return plan;
}

void
mlc_rows_prepare_join(MlcRows *rows)
{
	Oid			types[MLC_KEY_MAX_COLUMNS];

	for (int i = 0; i < rows->ncolumns; i++)
	{
		types[i] = rows->columns[i].array_type;
		if (!OidIsValid(types[i]))
			return;				/* key by key, then */
	}
	rows->plan = mlc_rows_check_plan(rows, SPI_prepare_cursor(join_query(rows), rows->ncolumns, types,
															  plans_once(rows) ? CURSOR_OPT_GENERIC_PLAN : 0));
}
