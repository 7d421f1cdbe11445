/*-------------------------------------------------------------------------
 *
 * writeback/site/state.c
 *	  What this database knows of itself as a site, and vectors.
 *
 * The list of sites is kept by SQL functions, whose names begin with site_.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/heapam.h"
#include "access/xact.h"
#include "access/xlog.h"
#include "base/compat.h"
#include "base/fault.h"
#include "base/guc.h"
#include "base/subxact.h"
#include "common/hashfn.h"
#include "miscadmin.h"
#include "rule/spi.h"
#include "writeback/site/state.h"
#include "storage/lmgr.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/jsonb.h"
#include "utils/snapmgr.h"

#define MAX_ARGUMENTS 10

/* Columns of mlcache.site_self. */
#define SELF_PLACE 2
#define SELF_STATE 3

/* False: this is no site.  state may be NULL. */
static bool
read_self(int64 *place, char **state)
{
	Relation	relation = try_table_open(mlc_merge_relid("site_self"), AccessShareLock);
	Snapshot	snapshot;
	TableScanDesc scan;
	HeapTuple	tuple;
	bool		isnull;

	if (relation == NULL)
		return false;
	snapshot = RegisterSnapshot(GetLatestSnapshot());
	scan = mlc_table_beginscan(relation, snapshot);
	if ((tuple = heap_getnext(scan, ForwardScanDirection)) != NULL)
		*place = DatumGetInt64(heap_getattr(tuple, SELF_PLACE, RelationGetDescr(relation), &isnull));
	if (tuple && state)
		*state = TextDatumGetCString(heap_getattr(tuple, SELF_STATE, RelationGetDescr(relation), &isnull));
	table_endscan(scan);
	UnregisterSnapshot(snapshot);
	table_close(relation, AccessShareLock);
	return tuple != NULL;
}

bool
mlc_site_exists(void)
{
	int64		place;

	return read_self(&place, NULL);
}

bool
mlc_site_is_copy(void)
{
	int64		place = 0;

	return read_self(&place, NULL) && place != mlc_site_place();
}

bool
mlc_site_is_given_up(void)
{
	int64		place = 0;
	char	   *state = "";

	return read_self(&place, &state) && place == mlc_site_place() && (strcmp(state, "given up") == 0 || strcmp(state, "removed") == 0);
}

int64
mlc_site_place(void)
{
	return (int64) hash_bytes_uint32_extended(MyDatabaseId, GetSystemIdentifier());
}

void
mlc_site_lock(void)
{
	LockDatabaseObject(RelationRelationId, mlc_merge_relid("site_self"), 0, ExclusiveLock);
}

bool
mlc_site_self(MlcSiteSelf *self)
{
	SPITupleTable *result = mlc_site_query("SELECT id, s.place, s.state IN ('member', 'leaving'),"
										   " s.notes <> '{}' OR s.owes IS NOT NULL AND p.heard_at NOT BETWEEN now() - interval '1 s' AND now(),"
										   " p.number + 1 FROM mlcache.site_self s LEFT JOIN mlcache.site_peer p USING (id)", "");

	if (result->numvals == 0)
		return false;
	self->id = mlc_site_text(result, 0, 0);
	self->is_copy = DatumGetInt64(mlc_site_field(result, 0, 1)) != mlc_site_place();
	self->takes_part = DatumGetBool(mlc_site_field(result, 0, 2));
	self->must_speak = DatumGetBool(mlc_site_field(result, 0, 3));
	self->next = DatumGetInt64(mlc_site_field(result, 0, 4));
	return true;
}

SPITupleTable *
mlc_site_query(const char *query, const char *types,...)
{
	MemoryContext context = CurrentMemoryContext;
	Oid			oids[MAX_ARGUMENTS] = {0};
	Datum		values[MAX_ARGUMENTS] = {0};
	char		nulls[MAX_ARGUMENTS] = {0};
	va_list		arguments;
	int			n;

	va_start(arguments, types);
	for (n = 0; types[n]; n++)
	{
		nulls[n] = ' ';
		oids[n] = types[n] == 'i' ? INT8OID : types[n] == 'b' ? BYTEAOID : TEXTOID;
		if (oids[n] == INT8OID)
			values[n] = Int64GetDatum(va_arg(arguments, int64));
		else if (oids[n] == BYTEAOID)
		{
			StringInfo	bytes = va_arg(arguments, StringInfo);

			values[n] = PointerGetDatum(cstring_to_text_with_len(bytes->data, bytes->len));
		}
		else
		{
			const char *string = va_arg(arguments, const char *);

			if (string)
				values[n] = CStringGetTextDatum(string);
			else
				nulls[n] = 'n';
		}
	}
	va_end(arguments);
	if (SPI_execute_plan(mlc_spi_plan(query, n, oids), values, nulls, false, 0) < 0)
		elog(ERROR, "could not run \"%s\"", query);
	MemoryContextSwitchTo(context);
	return SPI_tuptable;
}

Datum
mlc_site_field(SPITupleTable *result, uint64 row, int column)
{
	bool		isnull;

	return SPI_getbinval(result->vals[row], result->tupdesc, column + 1, &isnull);
}

char *
mlc_site_text(SPITupleTable *result, uint64 row, int column)
{
	return SPI_getvalue(result->vals[row], result->tupdesc, column + 1);
}

List *
mlc_site_vector(Datum jsonb)
{
	JsonbIterator *iterator = JsonbIteratorInit(&DatumGetJsonbP(jsonb)->root);
	JsonbValue	value;
	List	   *vector = NIL;

	(void) JsonbIteratorNext(&iterator, &value, true);
	while (JsonbIteratorNext(&iterator, &value, true) == WJB_KEY)
	{
		MlcSiteCount *count = palloc(sizeof(MlcSiteCount));

		count->site = pnstrdup(value.val.string.val, value.val.string.len);
		(void) JsonbIteratorNext(&iterator, &value, true);
		if (value.type != jbvNumeric)
			ereport(ERROR,
					(errcode(ERRCODE_DATA_CORRUPTED),
					 errmsg("a list of applied batches has no number for site \"%s\"", count->site)));
		count->number = DatumGetInt64(DirectFunctionCall1(numeric_int8, NumericGetDatum(value.val.numeric)));
		vector = lappend(vector, count);
	}
	return vector;
}

int64
mlc_site_count(const List *vector, const char *site)
{
	ListCell   *lc;

	foreach(lc, vector)
	{
		MlcSiteCount *count = lfirst(lc);

		if (strcmp(count->site, site) == 0)
			return count->number;
	}
	return 0;
}

ErrorData *
mlc_site_attempt(void (*work) (void *), void *argument)
{
	ErrorData  *error = mlc_subxact_try(work, argument);

	if (error && mlc_subxact_is_transient(error))
		ReThrowError(error);
	return error;
}

void
mlc_site_fault(const char *name)
{
	int			nestlevel;

	if (mlc_fault_points == NULL || strstr(mlc_fault_points, name) == NULL)
		return;
	nestlevel = NewGUCNestLevel();
	mlc_guc_pin("lock_timeout", "0");
	MLC_FAULT(name);
	AtEOXact_GUC(true, nestlevel);
}
