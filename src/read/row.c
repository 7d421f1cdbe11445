/*-------------------------------------------------------------------------
 *
 * read/row.c
 *	  Reads a row from its table where the cached JSON cannot give it back.
 *
 * row_to_json() loses information: the bounds of an array, the difference
 * between JSON null and SQL NULL, whatever a cast to json leaves out.  The
 * entry must stay that JSON, since programs outside read and fill it.  So
 * get_row() uses the entry only where it is sure to parse into the same row.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "access/transam.h"
#include "access/xact.h"
#include "access/xlog.h"
#include "base/catalog.h"
#include "base/extras.h"
#include "catalog/pg_constraint.h"
#include "catalog/pg_type.h"
#include "executor/spi.h"
#include "miscadmin.h"
#include "parser/parse_coerce.h"
#include "read/get.h"
#include "read/load.h"
#include "read/row.h"
#include "rule/disguise.h"
#include "rule/equal.h"
#include "rule/inval.h"
#include "shm/stats.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
#include "utils/snapmgr.h"
#include "utils/syscache.h"
#include "utils/typcache.h"

#define KNOWN_TABLES 64

static bool type_survives(Oid type);

/* Values from before a NOT VALID constraint would be refused when parsed. */
static bool
domain_is_valid(Oid type)
{
	SysScanDesc scan = mlc_catalog_begin(ConstraintRelationId, ConstraintTypidIndexId, NULL, Anum_pg_constraint_contypid, type);
	bool		valid = true;

	foreach_ptr(FormData_pg_constraint, constraint, mlc_catalog_forms(scan))
		valid &= constraint->convalidated;
	return valid;
}

/* A jsonb column of the table itself is left to mlc_row_is_ambiguous(). */
static bool
columns_survive(Oid type, bool of_table)
{
	TupleDesc	desc = lookup_rowtype_tupdesc(type, -1);
	bool		all = true;

	for (int i = 0; i < desc->natts && all; i++)
	{
		Form_pg_attribute att = TupleDescAttr(desc, i);

		all = att->attisdropped || (of_table && att->atttypid == JSONBOID) ||
			type_survives(att->atttypid);
	}
	ReleaseTupleDesc(desc);
	return all;
}

static bool
type_survives(Oid type)
{
	/* The text of all but the first two is parsed by the session's settings. */
	static const Oid lossy[] = {
		JSONOID, JSONBOID, MONEYOID, XMLOID, REGPROCOID, REGPROCEDUREOID,
		REGOPEROID, REGOPERATOROID, REGCLASSOID, REGTYPEOID, REGCONFIGOID,
		REGDICTIONARYOID, REGCOLLATIONOID
	};
	Oid			cast;

	check_stack_depth();
	for (int i = 0; i < (int) lengthof(lossy); i++)
		if (type == lossy[i])
			return false;
	if (type_is_array(type) ||
		(type >= FirstNormalObjectId &&
		 find_coercion_pathway(JSONOID, type, COERCION_EXPLICIT,
							   &cast) == COERCION_PATH_FUNC))
		return false;
	switch (get_typtype(type))
	{
		case TYPTYPE_DOMAIN:
			return domain_is_valid(type) &&
				type_survives(GetSysCacheOid1(TYPEOID, Anum_pg_type_typbasetype,
											  ObjectIdGetDatum(type)));
		case TYPTYPE_COMPOSITE:
			return columns_survive(type, false);
		case TYPTYPE_RANGE:
			return type_survives(get_range_subtype(type));
		case TYPTYPE_MULTIRANGE:
			return type_survives(get_multirange_range(type));
		default:
			return true;
	}
}

bool
mlc_row_survives_json(Oid relid)
{
	static Oid	tables[KNOWN_TABLES];
	static uint64 known_at[KNOWN_TABLES];
	static bool survives[KNOWN_TABLES];
	int			at = relid % KNOWN_TABLES;
	uint64		changes = mlc_inval_changes;

	if (tables[at] != relid || known_at[at] != changes)
	{
		survives[at] = columns_survive(get_rel_type_id(relid), true);
		tables[at] = relid;
		known_at[at] = changes;
	}
	return survives[at];
}

bool
mlc_row_is_ambiguous(Datum row)
{
	HeapTupleHeader tuple = DatumGetHeapTupleHeader(row);
	TupleDesc	desc;
	bool		found = false;

	if ((tuple->t_infomask & HEAP_HASNULL) == 0)
		return false;
	desc = lookup_rowtype_tupdesc(HeapTupleHeaderGetTypeId(tuple), -1);
	for (int i = 0; i < desc->natts && !found; i++)
		found = TupleDescAttr(desc, i)->atttypid == JSONBOID &&
			att_isnull(i, tuple->t_bits);
	ReleaseTupleDesc(desc);
	return found;
}

static char *
row_query(MlcRule *rule)
{
	StringInfoData query;

	initStringInfo(&query);
	appendStringInfoString(&query, "SELECT COALESCE(r.*) FROM ");
	mlc_load_table(rule, &query);
	for (int i = 0; i < rule->template->ncolumns; i++)
	{
		AttrNumber	attnum = get_attnum(rule->relid, rule->template->columns[i]);
		Oid			type = getBaseType(get_atttype(rule->relid, attnum));

		appendStringInfoString(&query, i > 0 ? " AND " : " WHERE ");
		mlc_equal_append(rule, i,
						 psprintf("$%d::%s", i + 1, format_type_with_typemod(type, -1)),
						 &query);
	}
	return query.data;
}

/* Only the columns that change go through JSON.  row is 0 if there is none. */
static Datum
with_pending(Datum row, const MlcPending *pending)
{
	Datum		json = row ? DirectFunctionCall1(row_to_json, row) : (Datum) 0;
	text	   *shown = mlc_extras_pending_show(pending, (text *) DatumGetPointer(json));
	Oid			types[] = {get_rel_type_id(mlc_extras_merges_rule(pending->table)->relid), JSONOID, JSONOID};
	Datum		values[] = {row, json, PointerGetDatum(shown)};
	bool		isnull;

	if (shown == NULL || values[2] == json)
		return row;
	if (SPI_execute_with_args("SELECT pg_catalog.json_populate_record($1, pg_catalog.json_object_agg(key, n.value)) "
							  "FROM json_each($3) n LEFT JOIN json_each($2) o USING (key) "
							  "WHERE n.value::text IS DISTINCT FROM o.value::text",
							  3, types, values, row ? "   " : "nn ", true, 1) != SPI_OK_SELECT)
		elog(ERROR, "could not merge pending changes into a row");
	row = SPI_getbinval(SPI_tuptable->vals[0], SPI_tuptable->tupdesc, 1, &isnull);
	return isnull ? (Datum) 0 : SPI_datumTransfer(row, false, -1);
}

static Datum
select_row(MlcRule *rule, char **texts, const MlcPending *pending)
{
	struct MlcQuery *query = mlc_extras_query_open(row_query(rule), rule->template->ncolumns, texts);
	volatile Datum row = (Datum) 0;

	PG_TRY();
	{
		bool		isnull;

		SPI_connect();

		/* The query has its locks by now, so no table is rewritten under it. */
		CommandCounterIncrement();
		PushActiveSnapshot(GetTransactionSnapshot());
		mlc_extras_query_execute(query, texts, 2);
		if (SPI_processed > 1)
			ereport(ERROR,
					(errcode(ERRCODE_CARDINALITY_VIOLATION),
					 errmsg("more than one row has this key of cache rule '%s'",
							rule->key)));
		if (SPI_processed == 1)
			row = SPI_datumTransfer(SPI_getbinval(SPI_tuptable->vals[0],
												  SPI_tuptable->tupdesc, 1, &isnull),
									false, -1);
		if (pending->any && mlc_extras_merges_rule(pending->table)->id == rule->id)
			row = with_pending(row, pending);
		PopActiveSnapshot();
		SPI_finish();
	}
	PG_FINALLY();
	{
		mlc_extras_query_close(query);
	}
	PG_END_TRY();

	/* Out of a tuple it may have a short header, which a row must not have. */
	return row ? PointerGetDatum(PG_DETOAST_DATUM(row)) : row;
}

/* On a standby, the row of a strong rule counts only if Redis has the same. */
static void
check_vouched(Datum row, const char *key, uint32 keylen)
{
	text	   *cached = mlc_get_one(key, keylen, NULL);

	if (strcmp(cached ? text_to_cstring(cached) : "",
			   row ? TextDatumGetCString(DirectFunctionCall1(row_to_json, row)) : "") != 0)
		ereport(ERROR,
				(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
				 errmsg("this standby does not have the current row of a strong rule"),
				 errhint("Read it from the primary.")));
}

Datum
mlc_row_read(MlcRule *rule, const char *key, uint32 keylen)
{
	char	   *texts[MLC_KEY_MAX_COLUMNS];
	MlcVersion	unknown = {0, 0};
	MlcPending	pending = {.key = key,.keylen = keylen};
	MlcDisguise disguise;
	Datum		row;

	if (!mlc_key_match(rule->template, key, keylen, texts))
		return (Datum) 0;
	mlc_extras_pending_ask(&pending, 1);
	mlc_disguise_put_on(&disguise, rule->relid);
	row = select_row(rule, texts, &pending);
	if (rule->consistency == MLC_STRONG && RecoveryInProgress())
		check_vouched(row, key, keylen);
	mlc_disguise_take_off(&disguise);
	mlc_stats_rule(rule->id, MLC_RULE_BYPASSED, 1);
	mlc_read_set_last(MLC_FROM_ROW, unknown);
	return row;
}
