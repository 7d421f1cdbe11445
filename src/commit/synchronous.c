/*-------------------------------------------------------------------------
 *
 * commit/synchronous.c
 *	  mlcache.synchronous_apply: COMMIT returns when its changes are applied.
 *
 * Under wal capture nothing of ours runs in a statement.  So the tables that a
 * transaction has written are taken from its statistics.
 *
 * The wait comes after the locks are released, since other writers need not wait too,
 * and since the relay waits for the lock of a transaction that has run DDL.  The
 * transaction is committed by then, so nothing here may raise an error.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/relation.h"
#include "access/transam.h"
#include "access/xact.h"
#include "access/xlog.h"
#include "base/commit.h"
#include "base/compat.h"
#include "base/fault.h"
#include "base/guc.h"
#include "base/list.h"
#include "commit/synchronous.h"
#include "miscadmin.h"
#include "redis/visit.h"
#include "rule/rule.h"
#include "shm/delivery.h"
#include "utils/pgstat_internal.h"
#include "utils/rel.h"

MlcSynchronousClient mlc_synchronous_client;

static bool noted = false;		/* the transaction concerns a cache */
static MlcRelayShared *awaited = NULL;	/* from before the commit until the
										 * wait */
static bool unserved = false;	/* no cache served before the commit */

void
mlc_synchronous_note(void)
{
	noted = mlc_commit_has_work = true;
}

static bool
has_rules(Oid relid)
{
	Relation	relation;
	bool		found;

	if (relid < FirstNormalObjectId)
		return false;
	if (relid == mlc_rule_relid())
		return true;

	/* The transaction holds a lock on it, unless it is a TOAST table. */
	relation = try_relation_open(relid, AccessShareLock);
	if (relation == NULL)
		return false;
	found = relation->rd_rel->relkind == RELKIND_RELATION && mlc_rule_lookup(relation) != NULL;
	relation_close(relation, AccessShareLock);
	return found;
}

static PgStat_TableXactStatus *
first_written_table(void)
{
	return MLC_FAULT_SKIP("synchronous-tables") ? NULL : pgstat_get_xact_stack_level(GetCurrentTransactionNestLevel())->first;
}

/* That list is private to PostgreSQL.  If it misses a write, any table may have been written. */
void
mlc_synchronous_rows_written(void)
{
	if (TransactionIdIsValid(GetCurrentTransactionIdIfAny()) && first_written_table() == NULL && mlc_segment_my_relay())
		mlc_synchronous_note();
}

static bool
has_written_cached_rows(void)
{
	if (!TransactionIdIsValid(GetTopTransactionIdIfAny()))
		return false;
	if (!pgstat_track_counts)
		return mlc_segment_my_relay() != NULL;
	for (PgStat_TableXactStatus *table = first_written_table(); table; table = table->next)
		if (has_rules(MLC_STATS_RELID(table->parent)))
			return true;
	return false;
}

/* Has a relay claimed a Redis for this database, and not been refused there since? */
static bool
has_claimed(void)
{
	List	   *used = NIL;
	List	   *refused = NIL;

	foreach_ptr(MlcVisit, visit, mlc_visit_list(MyDatabaseId))
	{
		if (visit->state == MLC_VISIT_REFUSED)
			refused = lappend_oid(refused, visit->serverid);
		else
			used = lappend_oid(used, visit->serverid);
	}
	return list_difference_oid(used, refused) != NIL;
}

void
mlc_synchronous_end(bool committed)
{
	noted = false;
	if (!committed)
		awaited = NULL;
}

void
mlc_synchronous_before_commit(void)
{
	/*
	 * Our own workers must not wait for the relay, whatever their database
	 * has set.
	 */
	if (MyBackendType != B_BACKEND || !OidIsValid(MyDatabaseId) ||
		!(noted || TransactionIdIsValid(GetTopTransactionIdIfAny())) || !OidIsValid(mlc_rule_relid()))
		return;
	if (noted || has_written_cached_rows())
	{
		/*
		 * Just after a start the relay has no entry yet, while Redis still
		 * serves.
		 */
		awaited = mlc_segment_my_relay();
		if (awaited == NULL)
			awaited = mlc_segment_claim(MyDatabaseId);
		unserved = awaited && !awaited->ready && !has_claimed();
	}
}

static void
warn(MlcDelivery delivery)
{
	const char *reason = "The wait was canceled.";

	if (delivery == MLC_DELIVERY_LATE)
		reason = "The wait has taken longer than mlcache.synchronous_apply_timeout.";
	else if (delivery == MLC_DELIVERY_AWAY)
		reason = "The relay does not run, or a server is down or paused.";
	else if (delivery == MLC_DELIVERY_BEHIND)
		reason = "The relay is too far behind to wait for it.";
	ereport(WARNING,
			(errcode(ERRCODE_WARNING),
			 errmsg("the transaction is committed, but caches may not show it yet"),
			 errdetail("%s", reason),
			 errhint("SELECT * FROM mlcache.health();")));
}

void
mlc_synchronous_wait(void)
{
	MlcRelayShared *relay = awaited;
	MlcDelivery delivery;

	if (likely(relay == NULL))
		return;
	awaited = NULL;

	/*
	 * Nothing is cached before a first relay is ready, and a test database
	 * may never get one.
	 */
	if (unserved && !relay->ready)
		return;
	delivery = mlc_delivery_await(relay, XactLastCommitEnd, mlc_synchronous_apply_timeout);
	if (delivery == MLC_DELIVERED)
	{
		mlc_synchronous_client.waits++;
		return;
	}
	mlc_synchronous_client.gave_up = true;

	/*
	 * As for a synchronous standby, a cancel must not look like a failed
	 * commit.
	 */
	QueryCancelPending = false;
	warn(delivery);
}
