/*-------------------------------------------------------------------------
 *
 * launch/primary.c
 *	  What the tracker asks a publisher about its slot and its tables.
 *
 * A new slot begins at the end of WAL, and a subscription goes on from there without a word.
 * Slots have no identity beyond their names.  But a new one has new statistics, so a count
 * that falls without a reset gives it away, even if nobody saw the old one go.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/list.h"
#include "catalog/namespace.h"
#include "catalog/pg_class.h"
#include "catalog/pg_type.h"
#include "common/hashfn.h"
#include "executor/tuptable.h"
#include "launch/primary.h"
#include "port/pg_bitutils.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"

/* The tables of extensions are filled on each server. */
#define TABLES \
	"SELECT nspname::text, relname::text FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace" \
	" WHERE relkind IN ('r', 'p') AND relpersistence <> 't' AND c.oid >= 16384" \
	" AND NOT EXISTS (SELECT FROM pg_depend WHERE classid = c.tableoid AND objid = c.oid AND deptype = 'e') ORDER BY 1, 2"

/* wal_status came with PostgreSQL 13. */
#define USABLE_SLOT " WHERE slot_name = %s AND to_jsonb(s) ->> 'wal_status' IS DISTINCT FROM 'lost'"
#define SLOT_BEFORE_15 "SELECT '', '0' FROM pg_replication_slots s" USABLE_SLOT

/* A crash resets all statistics, those of the background writer too. */
#define SLOT \
	"SELECT concat_ws(' ', extract(epoch FROM pg_postmaster_start_time()), extract(epoch FROM stats_reset)," \
	" extract(epoch FROM pg_stat_get_bgwriter_stat_reset_time())), total_bytes::text" \
	" FROM pg_replication_slots s JOIN pg_stat_replication_slots USING (slot_name)" USABLE_SLOT

List *
mlc_primary_rows(WalReceiverConn *conn, const char *query, int columns)
{
	const Oid	types[] = {TEXTOID, TEXTOID, TEXTOID, TEXTOID};
	WalRcvExecResult *result;
	TupleTableSlot *slot;
	List	   *rows = NIL;

	Assert(columns <= (int) lengthof(types));
	result = walrcv_exec(conn, query, columns, types);
	if (result->status != WALRCV_OK_TUPLES)
		ereport(ERROR, (errcode(ERRCODE_CONNECTION_FAILURE), errmsg("%s", result->err)));
	slot = MakeSingleTupleTableSlot(result->tupledesc, &TTSOpsMinimalTuple);
	while (tuplestore_gettupleslot(result->tuplestore, true, false, slot))
	{
		List	   *row = NIL;

		slot_getallattrs(slot);
		for (int i = 0; i < columns; i++)
			row = lappend(row, slot->tts_isnull[i] ? pstrdup("") : TextDatumGetCString(slot->tts_values[i]));
		rows = lappend(rows, row);
	}
	ExecDropSingleTupleTableSlot(slot);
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
	List	   *rows = mlc_primary_rows(conn, TABLES, 2);
	List	   *relids = NIL;

	foreach_ptr(List, row, rows)
	{
		Oid			relid = mlc_primary_local_table(row);

		if (OidIsValid(relid))
			relids = lappend_oid(relids, relid);
	}
	return relids;
}

static uint32
hash_of(const char *text)
{
	return hash_bytes((const unsigned char *) text, (int) strlen(text)) | 1;
}

MlcSlotIdentity
mlc_primary_slot(WalReceiverConn *conn, const Subscription *subscription)
{
	const char *name = subscription->slotname ? subscription->slotname : "";
	char	   *query = psprintf(walrcv_server_version(conn) >= 150000 ? SLOT : SLOT_BEFORE_15, quote_literal_cstr(name));
	List	   *rows = mlc_primary_rows(conn, query, 2);
	MlcSlotIdentity slot = {0};

	foreach_ptr(List, row, rows)
	{
		slot.name = hash_of(name);
		slot.epoch = hash_of(linitial(row));
		slot.decoded = pg_leftmost_one_pos64(strtou64(lsecond(row), NULL, 10) | 1);
	}
	return slot;
}

bool
mlc_primary_slot_is_new(const MlcSlotIdentity *before, const MlcSlotIdentity *now)
{
	return now->name != before->name || (now->epoch == before->epoch && now->decoded < before->decoded);
}
