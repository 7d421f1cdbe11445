/*-------------------------------------------------------------------------
 *
 * launch/primary.c
 *	  What the tracker asks a publisher about its slot and its tables.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/list.h"
#include "catalog/namespace.h"
#include "catalog/pg_class.h"
#include "catalog/pg_type.h"
#include "executor/tuptable.h"
#include "launch/primary.h"
#include "rule/rule.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"

/*
 * The tables of extensions are filled on each server.  The third column marks those that cannot
 * be published, or must not be according to docs/reference/managed.md.
 */
#define TABLES \
	"SELECT nspname::text, relname::text, (relpersistence = 'u' OR relname = 'django_migrations')::text" \
	" FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace" \
	" WHERE relkind IN ('r', 'p') AND relpersistence <> 't' AND c.oid >= 16384" \
	" AND NOT EXISTS (SELECT FROM pg_depend WHERE classid = c.tableoid AND objid = c.oid AND deptype = 'e') ORDER BY 1, 2"

/* wal_status came with PostgreSQL 13. */
#define SLOT "SELECT active::text FROM pg_replication_slots s WHERE slot_name = %s AND to_jsonb(s) ->> 'wal_status' IS DISTINCT FROM 'lost'"

List *
mlc_primary_rows(WalReceiverConn *conn, int columns, const char *query)
{
	static const Oid types[] = {TEXTOID, TEXTOID, TEXTOID, TEXTOID};
	WalRcvExecResult *result;
	List	   *rows = NIL;

	Assert(columns <= (int) lengthof(types));
	result = walrcv_exec(conn, query, columns, types);
	if (result->status == WALRCV_ERROR)
		ereport(ERROR, (errcode(ERRCODE_CONNECTION_FAILURE), errmsg("%s", result->err)));
	if (result->status == WALRCV_OK_TUPLES)
	{
		TupleTableSlot *slot = MakeSingleTupleTableSlot(result->tupledesc, &TTSOpsMinimalTuple);

		while (tuplestore_gettupleslot(result->tuplestore, true, false, slot))
		{
			List	   *row = NIL;

			slot_getallattrs(slot);
			for (int i = 0; i < columns; i++)
				row = lappend(row, slot->tts_isnull[i] ? pstrdup("") : TextDatumGetCString(slot->tts_values[i]));
			rows = lappend(rows, row);
		}
		ExecDropSingleTupleTableSlot(slot);
	}
	walrcv_clear_result(result);
	return rows;
}

/* Tables are matched by name, as the apply worker does. */
Oid
mlc_primary_local_table(List *row)
{
	Oid			relid = get_relname_relid(lsecond(row), get_namespace_oid(linitial(row), true));
	char		kind = get_rel_relkind(relid);

	return kind == RELKIND_RELATION || kind == RELKIND_PARTITIONED_TABLE ? relid : InvalidOid;
}

List *
mlc_primary_namesakes(WalReceiverConn *conn)
{
	List	   *rows = mlc_primary_rows(conn, 3, TABLES);
	List	   *relids = NIL;

	foreach_ptr(List, row, rows)
	{
		Oid			relid = mlc_primary_local_table(row);

		if (OidIsValid(relid) && (strcmp(lthird(row), "false") == 0 || mlc_rule_with_ancestors(relid) != NIL))
			relids = lappend_oid(relids, relid);
	}
	return relids;
}

bool
mlc_primary_has_slot(WalReceiverConn *conn, const Subscription *subscription, bool *active)
{
	List	   *rows = mlc_primary_rows(conn, 1, psprintf(SLOT, quote_literal_cstr(subscription->slotname ? subscription->slotname : "")));

	*active = rows != NIL && strcmp(linitial((List *) linitial(rows)), "true") == 0;
	return rows != NIL;
}
