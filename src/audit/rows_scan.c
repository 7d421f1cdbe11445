/*-------------------------------------------------------------------------
 *
 * audit/rows_scan.c
 *	  Reads all rows of a rule's table, each with its key.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/table.h"
#include "access/tableam.h"
#include "audit/rows.h"
#include "audit/rows_state.h"
#include "base/compat.h"
#include "catalog/pg_inherits.h"
#include "read/load.h"
#include "utils/builtins.h"

bool
mlc_rows_can_walk(MlcRows *rows)
{
	return rows->comparable && rows->plan != NULL;
}

int64
mlc_rows_estimate(MlcRows *rows)
{
	List	   *relids = list_make1_oid(rows->rule->relid);
	double		total = 0;
	ListCell   *lc;

	if (rows->relation->rd_rel->relkind == RELKIND_PARTITIONED_TABLE)
		relids = find_all_inheritors(rows->rule->relid, AccessShareLock, NULL);
	foreach(lc, relids)
	{
		Relation	relation = table_open(lfirst_oid(lc), AccessShareLock);

		if (RELKIND_HAS_TABLE_AM(relation->rd_rel->relkind))
		{
			BlockNumber pages;
			double		tuples;
			double		visible;

			table_relation_estimate_size(relation, NULL, &pages, &tuples, &visible);
			total += tuples;
		}
		table_close(relation, NoLock);
	}
	return (int64) total;
}

static void
open_walk(MlcRows *rows)
{
	MlcRule    *rule = rows->rule;
	StringInfoData query;
	SPIPlanPtr	plan;

	initStringInfo(&query);
	appendStringInfoString(&query, "SELECT r.xmin, r.ctid, r.tableoid, ");
	mlc_load_payload(rule, &query);
	for (int i = 0; i < rows->ncolumns; i++)
		appendStringInfo(&query, ", r.%s",
						 quote_identifier(rule->template->columns[i]));
	appendStringInfoString(&query, " FROM ");
	mlc_load_table(rule, &query);
	plan = SPI_prepare(query.data, 0, NULL);
	rows->portal = SPI_cursor_open(NULL, mlc_rows_check_plan(rows, plan), NULL, NULL, true);
}

/* The texts of the key's columns, which begin with attribute first. */
static void
column_texts(MlcRows *rows, HeapTuple tuple, TupleDesc desc, int first,
			 char **texts)
{
	for (int i = 0; i < rows->ncolumns; i++)
	{
		bool		isnull;
		Datum		value = SPI_getbinval(tuple, desc, first + i, &isnull);

		texts[i] = isnull ? NULL :
			OutputFunctionCall(&rows->columns[i].output, value);
	}
}

int
mlc_rows_next(MlcRows *rows, MlcCopy *copies, int max, bool *more)
{
	MemoryContext context = CurrentMemoryContext;
	MlcDisguise disguise;
	StringInfoData key;
	int			n = 0;

	mlc_rows_switch_role(&disguise, rows);
	if (rows->portal == NULL)
		open_walk(rows);
	SPI_cursor_fetch(rows->portal, true, max);
	*more = SPI_processed > 0;
	MemoryContextSwitchTo(context);
	initStringInfo(&key);
	for (uint64 i = 0; i < SPI_processed; i++)
	{
		HeapTuple	tuple = SPI_tuptable->vals[i];
		TupleDesc	desc = SPI_tuptable->tupdesc;
		char	   *texts[MLC_KEY_MAX_COLUMNS];
		MlcCopy    *copy = &copies[n];

		column_texts(rows, tuple, desc, ATT_PAYLOAD + 1, texts);
		resetStringInfo(&key);
		if (mlc_key_render(rows->rule->template, (const char *const *) texts,
						   &key) != MLC_RENDER_OK)
			continue;
		mlc_copy_key(copy, pnstrdup(key.data, key.len), key.len);
		mlc_rows_read_tuple(tuple, desc, &copy->row);
		copy->row.payload = pnstrdup(copy->row.payload, copy->row.len);
		n++;
	}
	SPI_freetuptable(SPI_tuptable);
	if (!*more)
	{
		SPI_cursor_close(rows->portal);
		rows->portal = NULL;
	}
	mlc_disguise_take_off(&disguise);
	return n;
}
