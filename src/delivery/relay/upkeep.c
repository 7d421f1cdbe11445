/*-------------------------------------------------------------------------
 *
 * delivery/relay/upkeep.c
 *	  Keeps the destinations as the catalogs define them, and connected.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/clock.h"
#include "base/deadline.h"
#include "base/extras.h"
#include "base/fault.h"
#include "base/list.h"
#include "delivery/cluster/group.h"
#include "commands/extension.h"
#include "delivery/decode/catalogs.h"
#include "delivery/decode/intake.h"
#include "delivery/decode/slot.h"
#include "delivery/deliver/arming.h"
#include "delivery/deliver/blocked.h"
#include "delivery/deliver/frontier.h"
#include "delivery/deliver/guest.h"
#include "delivery/deliver/login.h"
#include "delivery/deliver/pipeline.h"
#include "delivery/deliver/probe.h"
#include "delivery/deliver/purge.h"
#include "delivery/deliver/sibling.h"
#include "delivery/deliver/single.h"
#include "delivery/deliver/spare.h"
#include "delivery/deliver/tenure.h"
#include "delivery/deliver/term.h"
#include "delivery/deliver/unfed.h"
#include "delivery/deliver/void.h"
#include "miscadmin.h"
#include "redis/endpoint.h"
#include "delivery/relay/edge.h"
#include "delivery/relay/flow.h"
#include "delivery/relay/readers.h"
#include "delivery/relay/upkeep.h"
#include "delivery/remote/upstream.h"
#include "rule/subscription.h"
#include "shm/trouble.h"
#include "utils/acl.h"
#include "utils/memutils.h"

#define GATHERING 250			/* ms; see mlc_upkeep_connect() */
#define GATHERING_POLL 2000		/* us */

/* What the relay needs to know of the row that stands for free keys. */
static const MlcRule free_rule = {
	.id = MLC_RULE_FREE,
	.action = MLC_OP_INVALIDATE,
	.consistency = MLC_EVENTUAL
};

static bool has_strong = false;

/* ---- the catalogs ---- */

const MlcDestinationKind *
mlc_upkeep_kind_of(const MlcServer *server)
{
	return server->options.nseeds > 0 ? &mlc_group_kind : &mlc_single_kind;
}

/*
 * Returns the server as the relay is to use it, or NULL if that is gone.  *declared is NULL
 * unless the relay is a guest there.
 */
static MlcServer *
find_server(Oid serverid, MlcSibling **sibling, MlcServer **declared)
{
	MlcServer  *server = mlc_sibling_find_server(serverid, sibling);
	MlcServer  *as_guest = server ? mlc_guest_find_server(server) : NULL;

	*declared = as_guest ? server : NULL;
	return as_guest ? as_guest : server;
}

static void
add_destination(Oid serverid, List *rules)
{
	MemoryContext context = AllocSetContextCreate(TopMemoryContext, "mlcache destination",
												  ALLOCSET_DEFAULT_SIZES);
	MemoryContext old = MemoryContextSwitchTo(context);
	MlcSibling *sibling;
	MlcServer  *declared;
	MlcServer  *server = find_server(serverid, &sibling, &declared);

	MemoryContextSwitchTo(old);
	if (server && mlc_target_has_room())
	{
		MlcDestination *destination = mlc_destination_create(mlc_upkeep_kind_of(server), server, context);

		((MlcTarget *) linitial(destination->targets))->sibling = sibling;
		if (declared)
			mlc_guest_attach(linitial(destination->targets), declared);
		mlc_term_choose(server, declared ? NIL : rules);
	}
	else
		MemoryContextDelete(context);
}

/* False: its server is gone or has other options, and it has been destroyed. */
static bool
update_destination(MlcDestination *destination, List *rules)
{
	MlcServer  *was = destination->server;
	MlcSibling *sibling;
	MlcServer  *declared;
	MlcServer  *is = find_server(was->serverid, &sibling, &declared);
	bool		same = is && (strcmp(is->fingerprint, was->fingerprint) == 0 || mlc_login_renew(destination, is));

	foreach_ptr(MlcTarget, target, destination->targets)
	{
		if (is == NULL || is->place != was->place)
			mlc_tenure_close(target);
		if (same && is->paused != was->paused)
			mlc_target_pause(target, is->paused);
		if (target->tenure->refused)
			target->retry_at = 0;
	}
	if (same && strcmp(is->name, was->name) != 0)
	{
		/* The finding about a private namespace has the name in its texts. */
		same = sibling == NULL && declared == NULL;
		mlc_trouble_clear(MyDatabaseId, MLC_FINDING_NAMESPACE_SHARED, was->name);
		mlc_destination_rename(destination, is->name);
	}
	if (same)
	{
		mlc_term_choose(is, declared ? NIL : rules);
		was->term = is->term;
		was->has_strong = is->has_strong;
		was->paused = is->paused;
	}
	else
		mlc_destination_destroy(destination);
	return same;
}

/*
 * A line of L1 counts as no older than the server that its key is read from.  That may be
 * another one now, or none, and then the keys of read sets lose their namespace too.
 */
static void
notice_server_order(List *servers)
{
	static List *known = NIL;
	MemoryContext old;

	if (equal(servers, known))
		return;
	if (known != NIL && mlc_relay->ready)
		mlc_readers_forget();
	list_free(known);
	old = MemoryContextSwitchTo(TopMemoryContext);
	known = list_copy(servers);
	MemoryContextSwitchTo(old);
}

static void
load_destinations(List *rules)
{
	List	   *missing = list_copy(mlc_server_all());
	ListCell   *lc;

	notice_server_order(missing);
	foreach_ptr(MlcDestination, destination, list_copy(mlc_destinations))
	{
		if (update_destination(destination, rules))
			missing = list_delete_oid(missing, destination->server->serverid);
	}
	foreach(lc, missing)
		add_destination(lfirst_oid(lc), rules);
	mlc_target_clear_unused();
}

/* May the owner of one server see all that another is sent? */
static bool
is_trusted_like(Oid serverid, Oid otherid)
{
	ForeignServer *server = GetForeignServerExtended(serverid, FSV_MISSING_OK);
	ForeignServer *other = GetForeignServerExtended(otherid, FSV_MISSING_OK);

	return server && other && has_privs_of_role(server->owner, other->owner);
}

/* fetch() stores in the first Redis by name, which a new server may have become. */
static void
send_tags_to_first_server(List *rules)
{
	List	   *redis = mlc_server_all();
	ListCell   *lc;

	foreach_ptr(MlcRule, rule, rules)
	{
		MlcRelayRule *copy = mlc_rulebook_enter(rule);

		copy->fetch_server = InvalidOid;
		foreach(lc, rule->tag ? copy->servers : NIL)
		{
			if (list_member_oid(redis, lfirst_oid(lc)) && is_trusted_like(linitial_oid(redis), lfirst_oid(lc)))
				copy->fetch_server = linitial_oid(redis);
		}
	}
}

/* DROP EXTENSION leaves no word of its rules in WAL, so their entries go by a purge of all. */
static void
notice_new_extension(void)
{
	static Oid	known = InvalidOid;
	Oid			present = mlc_rule_relid();

	if (!OidIsValid(present))
		return;
	if (OidIsValid(known) && known != present)
	{
		foreach_ptr(MlcRelayRule, rule, mlc_rulebook_all())
			rule->gone |= rule->id > MLC_RULE_FREE;
		foreach_ptr(MlcRule, rule, mlc_rule_every())
			mlc_rulebook_enter(rule)->gone = false;
		foreach_ptr(MlcTarget, target, mlc_targets)
		{
			if (mlc_target_is_reached(target) && mlc_pipeline_drain(target))
				(void) mlc_target_call(target, mlc_tenure_leave_call(target, "resign"));
		}
	}
	known = present;
}

bool
mlc_upkeep_load(void)
{
	List	   *rules;
	bool		watched;

	mlc_catalogs_forget();
	(void) mlc_catalogs_have_changed();
	mlc_catalogs_begin();
	mlc_rule_look_at_present();
	rules = OidIsValid(get_extension_oid("mlcache", true)) ? mlc_rule_every() : NIL;
	watched = mlc_extras_any_watched();
	has_strong = false;
	notice_new_extension();
	mlc_rulebook_load(rules);
	foreach_ptr(MlcRule, rule, rules)
		has_strong |= rule->consistency == MLC_STRONG;

	/* If the last rule went before we came, its keys are still to be purged. */
	if (rules != NIL || watched ||
		(!mlc_relay->settled && OidIsValid(mlc_rule_relid()) &&
		 mlc_slot_usage(MyDatabaseId, NULL, NULL) >= 0 && !MLC_FAULT_SKIP("relay-last-rule")))
	{
		(void) mlc_rulebook_enter(&free_rule);
		load_destinations(rules);
		send_tags_to_first_server(rules);
		mlc_unfed_load(rules);
		mlc_blocked_load();
		mlc_edge_load(rules);
		mlc_tenure_loaded(rules);
	}
	mlc_upstream_list(rules);
	mlc_extras_relay_loaded(watched);
	watched &= mlc_server_any();
	mlc_subscription_want_tracker();
	mlc_catalogs_end();
	mlc_catalogs_forget();
	return rules != NIL || watched;
}

void
mlc_upkeep_load_rules(void)
{
	List	   *rules;

	mlc_catalogs_forget();
	mlc_catalogs_begin();
	mlc_rule_look_at_present();
	rules = OidIsValid(mlc_rule_relid()) ? mlc_rule_every() : NIL;
	mlc_rulebook_load(rules);
	if (rules != NIL)
		load_destinations(rules);
	send_tags_to_first_server(rules);
	mlc_unfed_load(rules);
	mlc_catalogs_end();
	mlc_catalogs_forget();
}

void
mlc_upkeep_load_servers(void)
{
	mlc_catalogs_begin();
	load_destinations(mlc_rule_every());
	mlc_tenure_loaded(mlc_rule_every());
	mlc_catalogs_end();
}

bool
mlc_upkeep_has_strong(void)
{
	return has_strong;
}

/* ---- connections ---- */

static void
discover(MlcDestination *destination)
{
	const char *error;

	mlc_flow_finish();
	error = destination->kind->discover(destination);
	foreach_ptr(MlcTarget, target, destination->targets)
	{
		if (error && mlc_target_is_due(target))
			mlc_target_fail_as(target, destination->error_kind, error);
	}
}

static void
check_target(MlcTarget *target)
{
	if (mlc_tenure_is_outdated(target))
	{
		mlc_flow_finish();
		if (mlc_target_is_reached(target) && mlc_pipeline_drain(target))
			(void) mlc_tenure_claim(target);
	}

	if (mlc_term_is_outdated(target))
	{
		mlc_flow_finish();
		if (mlc_target_is_reached(target) && mlc_pipeline_drain(target))
			mlc_term_update(target);
	}

	if (mlc_probe_run(target))
	{
		mlc_flow_finish();
		mlc_probe_leave(target);
	}

	/* A session may have heard of another master, or have used one. */
	if (mlc_target_is_live(target) &&
		(!mlc_conn_is_current(target->conn) || !mlc_term_may_adopt(target)))
		mlc_target_put_off(target, 0, NULL);
}

static bool
make_live(MlcDestination *destination, MlcTarget *target)
{
	bool		plain = mlc_endpoint_is_plain(&target->server->options);

	if (mlc_target_is_emptying(target))
	{
		mlc_flow_finish();
		if (mlc_arming_is_scanning(target))
			return mlc_arming_next_slice(target);
		return destination->kind->connect(destination, target);
	}

	/* Only its library tells which master a plain server has. */
	if (!mlc_target_open(target) || (!plain && !mlc_term_may_connect(target)))
		return false;

	/* L1 may have copied what the target has failed to remove. */
	if (mlc_arming_suspend(target))
		mlc_readers_forget();

	/*
	 * It may have to be purged, which takes time, so the batch in flight
	 * comes first.
	 */
	mlc_flow_settle();
	return mlc_target_load_library(target) && mlc_probe_identify(target) &&
		(!plain || mlc_term_may_connect(target)) && destination->kind->connect(destination, target);
}

static void
connect_target(MlcDestination *destination, MlcTarget *target)
{
	MlcVersion	applied;

	if (!make_live(destination, target) || !mlc_void_join(destination, target))
		return;
	mlc_readers_forget();
	mlc_tenure_review();
	if (target->frontier->was_outdated)
		mlc_edge_distrust();
	target->frontier->was_outdated = false;

	/* What it has lost is not applied any more, and must be decoded again. */
	applied = target->frontier->applied;
	if (mlc_frontier_shown(target) < pg_atomic_read_u64(&mlc_relay->applied_lsn))
		pg_atomic_write_u64(&mlc_relay->applied_lsn, mlc_frontier_shown(target));
	if (mlc_version_compare(applied, mlc_intake_furthest()) < 0 && !MLC_FAULT_SKIP("relay-rewind"))
		destination->needs_rewind = true;
}

/* Returns whether a target has gone live. */
static bool
connect_due(MlcDestination *destination)
{
	/* A target that falls due later than this has not been watched yet. */
	TimestampTz began = GetCurrentTimestamp();
	bool		is_scanned = true;
	bool		any = false;

	if (destination->kind->watch && destination->kind->watch(destination, false))
		discover(destination);
	foreach_ptr(MlcTarget, target, destination->targets)
		is_scanned &= !mlc_arming_is_scanning(target);
	foreach_ptr(MlcTarget, target, destination->targets)
	{
		check_target(target);
		if (mlc_spare_run(target))
			mlc_readers_forget();

		/* A master that got a batch early would be purged again. */
		if (!is_scanned && target->emptying.keys.done)
			continue;
		if (mlc_target_is_due(target) && target->retry_at <= began && !destination->unsure)
		{
			connect_target(destination, target);
			any |= mlc_target_is_live(target);
		}
	}
	return any;
}

/* Is a target about to be connected, with none being purged in slices? */
static bool
expects_more(MlcDestination *destination)
{
	bool		any = false;

	foreach_ptr(MlcTarget, target, destination->targets)
	{
		if (mlc_target_is_emptying(target))
			return false;
		any |= mlc_target_is_due(target);
	}
	return any;
}

/*
 * While a master of a cluster is missing, tags ask all hash slots.  That can make the others so
 * slow that they must connect anew when it comes, and then they are missing.  So the masters that
 * are due get a moment to come together, before decoding goes back.
 */
void
mlc_upkeep_connect(void)
{
	foreach_ptr(MlcDestination, destination, mlc_destinations)
	{
		int64		deadline;

		if (!connect_due(destination))
			continue;
		deadline = mlc_clock_ms() + GATHERING;
		while (expects_more(destination) && !mlc_deadline_passed("missing-master", deadline))
		{
			pg_usleep(GATHERING_POLL);
			CHECK_FOR_INTERRUPTS();
			(void) connect_due(destination);
		}
	}
}

void
mlc_upkeep_retire(void)
{
	foreach_ptr(MlcTarget, target, mlc_targets)
	{
		if (!mlc_pipeline_drain(target) || !mlc_purge_depart(target))
			continue;
		target->tenure->emptied = true;
		ereport(LOG,
				(errmsg("mlcache: server \"%s\" is purged", target->label),
				 errdetail("This database has no cache rules any more.")));
	}
	mlc_tenure_retire();
	mlc_extras_relay_retired();
}
