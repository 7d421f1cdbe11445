/*-------------------------------------------------------------------------
 *
 * rule/subscription.c
 *	  The logical subscriptions that write cached tables, and how far they have come.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/catalog.h"
#include "base/commit.h"
#include "base/extras.h"
#include "catalog/namespace.h"
#include "catalog/partition.h"
#include "catalog/pg_class.h"
#include "catalog/pg_inherits.h"
#include "catalog/pg_subscription.h"
#include "catalog/pg_subscription_rel.h"
#include "catalog/pg_trigger.h"
#include "catalog/pg_type.h"
#include "executor/spi.h"
#include "miscadmin.h"
#include "rule/inval.h"
#include "rule/rule.h"
#include "rule/spi.h"
#include "rule/subscription.h"
#include "shm/segment.h"
#include "storage/lmgr.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/pg_lsn.h"

static List *known = NIL;
static bool has_tables = false; /* some subscription, cached or not */
static bool wants_tracker = false;	/* at the end of this transaction */

static void
note(const MlcSubscribedTable *table)
{
	MemoryContext old;
	MlcSubscription *added;

	foreach_ptr(MlcSubscription, subscription, known)
	{
		if (subscription->oid != table->subscription)
			continue;
		subscription->copying |= table->copying;
		return;
	}
	old = MemoryContextSwitchTo(CacheMemoryContext);
	added = palloc(sizeof(MlcSubscription));
	added->oid = table->subscription;
	added->copying = table->copying;
	known = lappend(known, added);
	MemoryContextSwitchTo(old);
}

List *
mlc_subscription_tables(void)
{
	SysScanDesc scan = mlc_catalog_begin(SubscriptionRelRelationId, InvalidOid, NULL, 0, InvalidOid);
	Oid			own_schema = get_namespace_oid("mlcache", true);
	List	   *tables = NIL;
	HeapTuple	tuple;

	while (HeapTupleIsValid(tuple = systable_getnext(scan)))
	{
		Form_pg_subscription_rel row = (Form_pg_subscription_rel) GETSTRUCT(tuple);
		char		kind = get_rel_relkind(row->srrelid);
		MlcSubscribedTable *table;

		if ((kind != RELKIND_RELATION && kind != RELKIND_PARTITIONED_TABLE) ||
			get_rel_namespace(row->srrelid) == own_schema)
			continue;
		table = palloc(sizeof(MlcSubscribedTable));
		table->subscription = row->srsubid;
		table->relid = row->srrelid;
		table->xmin = HeapTupleHeaderGetRawXmin(tuple->t_data);
		table->copying = row->srsubstate != SUBREL_STATE_READY && row->srsubstate != SUBREL_STATE_SYNCDONE;
		table->ready = row->srsubstate == SUBREL_STATE_READY;
		table->copied = !table->ready || !heap_attisnull(tuple, Anum_pg_subscription_rel_srsublsn, NULL);
		tables = lappend(tables, table);
	}
	mlc_catalog_end(scan);
	return tables;
}

static bool
has_any_rule(void)
{
	static uint64 read_at = PG_UINT64_MAX;
	static bool answer;
	uint64		changes = mlc_rule_changes;

	if (read_at != changes)
		answer = mlc_rule_every() != NIL;
	read_at = changes;
	return answer;
}

/* A partitioned table counts while there is any rule, since that may be a partition's. */
bool
mlc_subscription_counts(Oid relid)
{
	if (mlc_extras_any_watched())
		return true;
	if (get_rel_relkind(relid) == RELKIND_PARTITIONED_TABLE)
		return has_any_rule();
	return mlc_rule_with_ancestors(relid) != NIL;
}

bool
mlc_subscription_is_watched(Oid relid)
{
	Oid			watcher = mlc_extras_watch_function();
	bool		watched = false;
	SysScanDesc scan = mlc_catalog_begin(TriggerRelationId, TriggerRelidNameIndexId, NULL, Anum_pg_trigger_tgrelid, relid);

	foreach_ptr(FormData_pg_trigger, trigger, mlc_catalog_forms(scan))
		watched |= trigger->tgfoid == watcher;
	return watched;
}

bool
mlc_subscription_is_cached(Oid relid)
{
	return mlc_subscription_is_watched(relid) ||
		(get_rel_relkind(relid) != '\0' && mlc_rule_with_ancestors(relid) != NIL);
}

static void
read_catalog(void)
{
	List	   *tables = mlc_subscription_tables();

	list_free_deep(known);
	known = NIL;
	has_tables = tables != NIL;
	foreach_ptr(MlcSubscribedTable, table, tables)
	{
		if (mlc_subscription_counts(table->relid))
			note(table);
	}
	list_free_deep(tables);
}

List *
mlc_subscriptions(void)
{
	static uint64 read_at = 0;
	static bool was_watched = false;
	uint64		changes = mlc_inval_subscriptions + mlc_rule_changes;
	bool		watched;

	if (changes == read_at && !has_tables)
		return NIL;
	watched = mlc_extras_any_watched();
	if (changes != read_at || watched != was_watched)
	{
		read_at = 0;
		read_catalog();
		read_at = changes;
		was_watched = watched;
	}
	return known;
}

/* A user's publication may have the name of a site's, but then it brings the user's tables. */
static bool
is_of_site(HeapTuple row, TupleDesc columns)
{
	bool		isnull;
	Datum		value = heap_getattr(row, Anum_pg_subscription_subpublications, columns, &isnull);
	Datum	   *names;
	int			count;

	if (isnull)
		return false;
	deconstruct_array(DatumGetArrayTypeP(value), TEXTOID, -1, false, TYPALIGN_INT, &names, NULL, &count);
	if (count != 1 || strcmp(TextDatumGetCString(names[0]), "mlcache") != 0)
		return false;
	foreach_ptr(MlcSubscribedTable, table, mlc_subscription_tables())
	{
		if (table->subscription == ((Form_pg_subscription) GETSTRUCT(row))->oid)
			return false;
	}
	return true;
}

bool
mlc_subscription_list(List **oids)
{
	SysScanDesc scan;

	if (!ConditionalLockRelationOid(SubscriptionRelationId, AccessShareLock))
		return false;
	scan = mlc_catalog_begin(SubscriptionRelationId, InvalidOid, NULL, Anum_pg_subscription_subdbid, MyDatabaseId);
	for (HeapTuple row = systable_getnext(scan); row != NULL; row = systable_getnext(scan))
	{
		if (!is_of_site(row, RelationGetDescr(scan->heap_rel)))
			*oids = lappend_oid(*oids, ((Form_pg_subscription) GETSTRUCT(row))->oid);
	}
	mlc_catalog_end(scan);
	UnlockRelationOid(SubscriptionRelationId, AccessShareLock);
	list_sort(*oids, list_oid_cmp);
	return true;
}

void
mlc_subscription_want_tracker(void)
{
	List	   *oids = NIL;

	if (wants_tracker || mlc_shared == NULL)
		return;
	if (mlc_subscription_list(&oids) ? oids != NIL : mlc_subscription_tables() != NIL)
		wants_tracker = mlc_commit_has_work = true;
}

void
mlc_subscription_end(void)
{
	MlcRelayShared *entry;

	MLC_ASSERT_ANNOUNCED(wants_tracker);
	if (!wants_tracker)
		return;
	wants_tracker = false;
	entry = mlc_segment_my_relay();
	if (entry == NULL)
		entry = mlc_segment_claim(MyDatabaseId);
	if (entry != NULL)
		pg_atomic_fetch_add_u32(&entry->tracker_calls, 1);
	mlc_segment_wake_launcher();
}

uint64
mlc_subscription_stopped(void)
{
	MlcRelayShared *relay = mlc_segment_my_relay();

	return relay ? pg_atomic_read_u64(&relay->stopped) : 0;
}

uint64
mlc_subscription_writers(Oid relid)
{
	List	   *tree = find_all_inheritors(relid, NoLock, NULL);
	uint64		writers = 0;

	if (get_rel_relispartition(relid))
		tree = list_concat(tree, get_partition_ancestors(relid));
	for (int i = 0; i < list_length(tree); i++)
	{
		SysScanDesc scan = mlc_catalog_begin(SubscriptionRelRelationId, SubscriptionRelSrrelidSrsubidIndexId, NULL,
											 Anum_pg_subscription_rel_srrelid, list_nth_oid(tree, i));

		foreach_ptr(FormData_pg_subscription_rel, row, mlc_catalog_forms(scan))
			writers |= mlc_subscription_bit(row->srsubid);
	}
	return writers;
}

bool
mlc_subscription_writes(Oid relid)
{
	return mlc_subscription_writers(relid) != 0;
}

void
mlc_subscription_warn_strong(Oid relid)
{
	if (mlc_subscription_writes(relid))
		ereport(WARNING,
				(errmsg("a strong rule cannot prevent stale reads of table \"%s\"", get_rel_name(relid)),
				 errdetail("A subscription writes the table, and a commit on the publisher does not wait for this cache. " MLC_SUBSCRIPTION_STALLS),
				 errhint("Use consistency => 'eventual', and read with min_version.")));
}

static XLogRecPtr
position_at(uint64 row, int column)
{
	bool		isnull;
	Datum		value = SPI_getbinval(SPI_tuptable->vals[row], SPI_tuptable->tupdesc, column, &isnull);

	return isnull ? InvalidXLogRecPtr : DatumGetLSN(value);
}

/*
 * The apply worker takes messages one after the other.  It notes received_lsn before it
 * applies a message, so only a later position shows that a commit is over.  It notes
 * latest_end_lsn at a keepalive, which an idle sender sends when it has sent everything.
 */
MlcArrival
mlc_subscription_arrival(const MlcSubscription *subscription, XLogRecPtr position)
{
	Oid			type = OIDOID;
	SPIPlanPtr	plan;
	MlcArrival	arrival = MLC_ARRIVAL_STOPPED;
	Datum		oid = ObjectIdGetDatum(subscription->oid);

	SPI_connect();
	plan = mlc_spi_plan("SELECT received_lsn, latest_end_lsn"
						" FROM pg_catalog.pg_stat_get_subscription($1) WHERE relid IS NULL", 1, &type);
	if (SPI_execute_plan(plan, &oid, NULL, true, 0) != SPI_OK_SELECT)
		elog(ERROR, "could not read the state of subscription %u", subscription->oid);
	for (uint64 row = 0; row < SPI_processed && arrival != MLC_ARRIVED; row++)
		arrival = !subscription->copying && (position_at(row, 1) > position || position_at(row, 2) >= position) ?
			MLC_ARRIVED : MLC_ARRIVAL_PENDING;
	SPI_finish();
	return arrival;
}
