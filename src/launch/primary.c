/*-------------------------------------------------------------------------
 *
 * launch/primary.c
 *	  What the tracker asks a publisher about its slot and its tables.
 *
 * A new slot begins at the end of WAL, and a subscription goes on from there without a word.
 * Slots have no identity beyond their names.  But a new one has new statistics, so a count
 * that falls without a reset gives it away, even if nobody saw the old one go.
 *
 * After a crash or a failover the statistics prove nothing.  The slot then counts as the old
 * one if PostgreSQL has synchronized it, if it stands where it was last seen, or if the
 * subscription has gone on by itself: nobody has altered it, and no look has missed the slot.
 * Where it stands is told by restart_lsn, since a crash can set confirmed_flush_lsn back.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "base/list.h"
#include "catalog/namespace.h"
#include "catalog/pg_class.h"
#include "common/hashfn.h"
#include "launch/primary.h"
#include "port/pg_bitutils.h"
#include "delivery/remote/login.h"
#include "rule/rule.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
#include "utils/syscache.h"

/*
 * The tables of extensions are filled on each server.  The third column marks those that cannot
 * be published, or must not be according to docs/reference/managed.md.
 */
#define TABLES \
	"SELECT nspname::text, relname::text, (relpersistence = 'u' OR relname = 'django_migrations')::text" \
	" FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace" \
	" WHERE relkind IN ('r', 'p') AND relpersistence <> 't' AND c.oid >= 16384" \
	" AND NOT EXISTS (SELECT FROM pg_depend WHERE classid = c.tableoid AND objid = c.oid AND deptype = 'e') ORDER BY 1, 2"

/* One row, with NULLs if there is no usable slot.  wal_status came with PostgreSQL 13, and synced with 17. */
#define SLOT(epoch, statistics) \
	"SELECT concat(standby, extract(epoch FROM " epoch ")), active::text, to_jsonb(s) ->> 'synced', " statistics ", restart_lsn::text" \
	" FROM pg_is_in_recovery() standby LEFT JOIN pg_replication_slots s" \
	" ON slot_name = %s AND to_jsonb(s) ->> 'wal_status' IS DISTINCT FROM 'lost'"
#define SLOT_BEFORE_15 SLOT("pg_postmaster_start_time()", "'', '0'")

/* A crash resets all statistics, those of the background writer too.  A clean restart keeps them. */
#define SLOT_SINCE_15 \
	SLOT("pg_stat_get_bgwriter_stat_reset_time()", "extract(epoch FROM stats_reset)::text, total_bytes::text") \
	" LEFT JOIN pg_stat_replication_slots USING (slot_name)"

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
	List	   *rows = mlc_login_rows(conn, 3, TABLES);
	List	   *relids = NIL;

	foreach_ptr(List, row, rows)
	{
		Oid			relid = mlc_primary_local_table(row);

		if (OidIsValid(relid) && (strcmp(lthird(row), "false") == 0 || mlc_rule_with_ancestors(relid) != NIL))
			relids = lappend_oid(relids, relid);
	}
	return relids;
}

static uint32
hash_of(const char *text)
{
	return hash_bytes((const unsigned char *) text, (int) strlen(text)) | 1;
}

static TransactionId
last_altered(const Subscription *subscription)
{
	HeapTuple	row = SearchSysCacheCopy1(SUBSCRIPTIONOID, ObjectIdGetDatum(subscription->oid));

	return row != NULL ? HeapTupleHeaderGetRawXmin(row->t_data) : InvalidTransactionId;
}

static bool
is_same_slot(const MlcSlotIdentity *before, const MlcSlotIdentity *now, bool synchronized)
{
	if (now->name != before->name)
		return false;
	if (now->epoch != before->epoch)
		return synchronized || now->restart == before->restart || now->steady == before->steady;

	/* Only a new slot loses the time of its reset. */
	if (now->reset != before->reset)
		return now->reset != 0;
	return now->decoded >= before->decoded;
}

MlcSlotFate
mlc_primary_follow_slot(WalReceiverConn *conn, const Subscription *subscription, MlcSlotIdentity *known, bool *active)
{
	const char *name = subscription->slotname ? subscription->slotname : "";
	char	   *query = psprintf(walrcv_server_version(conn) >= 150000 ? SLOT_SINCE_15 : SLOT_BEFORE_15, quote_literal_cstr(name));
	MlcSlotIdentity now = {.name = hash_of(name),.steady = last_altered(subscription)};
	List	   *rows = mlc_login_rows(conn, 6, query);
	bool		first = known->epoch == 0;
	List	   *row;

	if (rows == NIL)
		ereport(ERROR, (errcode(ERRCODE_PROTOCOL_VIOLATION), errmsg("it does not tell its slots")));
	row = linitial(rows);
	now.epoch = hash_of(linitial(row));
	now.reset = strcmp(lfourth(row), "") == 0 ? 0 : hash_of(lfourth(row));
	now.decoded = pg_leftmost_one_pos64(strtou64(list_nth(row, 4), NULL, 10) | 1);
	now.restart = hash_of(llast(row));
	*active = strcmp(lsecond(row), "true") == 0;
	if (strcmp(lsecond(row), "") != 0)
	{
		bool		same = first || is_same_slot(known, &now, strcmp(lthird(row), "true") == 0);

		*known = now;
		return same ? MLC_SLOT_SAME : MLC_SLOT_NEW;
	}
	if (known->name != 0 && (now.name != known->name || now.epoch != known->epoch))
	{
		known->steady = InvalidTransactionId;
		return MLC_SLOT_ELSEWHERE;
	}
	*known = now;
	known->name = 0;
	return MLC_SLOT_LOST;
}
