/*-------------------------------------------------------------------------
 *
 * commit/synchronous.c
 *	  mlcache.synchronous_apply: COMMIT returns when its changes are applied.
 *
 * The wait comes after the locks are released, since other writers need not wait too,
 * and since the relay waits for the lock of a transaction that has run DDL.  The
 * transaction is committed by then, so nothing here may raise an error.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xlog.h"
#include "base/guc.h"
#include "base/list.h"
#include "commit/concern.h"
#include "commit/synchronous.h"
#include "miscadmin.h"
#include "redis/visit.h"
#include "rule/rule.h"
#include "shm/delivery.h"

MlcSynchronousClient mlc_synchronous_client;

static MlcRelayShared *awaited = NULL;	/* from before the commit until the
										 * wait */
static Oid	awaited_server = MLC_ALL_SERVERS;
static bool unserved = false;	/* no cache served before the commit */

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

pg_attribute_hot void
mlc_synchronous_end(bool committed)
{
	awaited_server = mlc_concern_server();
	if (!committed || mlc_concern_is_settled())
		awaited = NULL;
}

void
mlc_synchronous_before_commit(void)
{
	/*
	 * Our own workers must not wait for the relay, whatever their database
	 * has set.
	 */
	if (MyBackendType != B_BACKEND || !mlc_concern_any() || !OidIsValid(mlc_rule_relid()))
		return;

	/*
	 * Just after a start the relay has no entry yet, while Redis still
	 * serves.
	 */
	awaited = mlc_segment_my_relay();
	if (awaited == NULL)
		awaited = mlc_segment_claim(MyDatabaseId);
	unserved = awaited && !awaited->ready && !has_claimed();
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
	delivery = mlc_delivery_await(relay, awaited_server, XactLastCommitEnd,
								  mlc_synchronous_apply_timeout);
	if (delivery == MLC_DELIVERED)
	{
		/* The client may read from another server than the awaited one. */
		if (awaited_server == MLC_ALL_SERVERS)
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
