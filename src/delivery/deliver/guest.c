/*-------------------------------------------------------------------------
 *
 * delivery/deliver/guest.c
 *	  A database that only deletes keys in a Redis that belongs to another.
 *
 * An application that fills its own keys goes on doing so when Redis refuses its database.  So
 * the relay still delivers the rules with the action "delete", as a guest under a private
 * namespace.  That namespace holds its position, so deletions are repeated and caught up as
 * anywhere else.
 *
 * A guest can cost the holder misses, and nothing else.  It stores no value, sends no event to the
 * stream, ends no mark and describes no key to Redis.  It is never armed, since the holder's
 * readers need not name their namespace while only one is.  Its own sessions see the server as down.
 * It purges only while no other database has any of its keys, which tenure.c finds out.
 *
 * The private name is a hash of the server and of this database as a holder, so no copy has it.
 * It is in use while it has a record (redis/visit.c).
 *
 * Locks: none.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/fault.h"
#include "base/list.h"
#include "common/hashfn.h"
#include "common/pg_prng.h"
#include "delivery/decode/batch.h"
#include "delivery/deliver/guest.h"
#include "miscadmin.h"
#include "nodes/makefuncs.h"
#include "redis/visit.h"

/* ---- the private namespace ---- */

static List *
set_option(List *settings, char *name, char *value)
{
	List	   *others = NIL;

	foreach_ptr(DefElem, setting, settings)
	{
		if (strcmp(setting->defname, name) != 0)
			others = lappend(others, setting);
	}
	return lappend(others, makeDefElem(name, (Node *) makeString(value), -1));
}

MlcServer *
mlc_guest_server(const MlcServer *declared)
{
	const char *holder = mlc_claim_holder();
	uint64		hash = hash_bytes_extended((const unsigned char *) holder, (int) strlen(holder), declared->place + declared->serverid);
	List	   *settings = declared->settings;
	MlcServer  *server;

	settings = set_option(settings, "namespace", mlc_claim_guest_namespace(hash));
	settings = set_option(settings, "stream", "0");
	settings = set_option(settings, "arming_timeout", "0");
	server = mlc_server_make(MyDatabaseId, declared->serverid, declared->name, settings);
	server->paused = declared->paused;

	/* The sessions and take_over() know the cluster by this key. */
	server->options.members_key = declared->options.members_key;
	return server;
}

/* The disarmer claims servers too, but only the declared namespace can be armed. */
static bool
is_relay(void)
{
	return mlc_relay->pid == MyProcPid;
}

MlcServer *
mlc_guest_find_server(const MlcServer *declared)
{
	MlcServer  *server = mlc_guest_server(declared);

	return is_relay() && mlc_visit_find(server, MLC_VISIT_USED) ? server : NULL;
}

void
mlc_guest_attach(MlcTarget *target, MlcServer *declared)
{
	target->guest = MemoryContextAllocZero(target->context, sizeof(MlcGuest));
	target->guest->declared = declared;
}

bool
mlc_guest_begin(const MlcServer *declared)
{
	if (!is_relay())
		return false;
	if (mlc_guest_find_server(declared) == NULL)
		mlc_visit_record(mlc_guest_server(declared), MLC_VISIT_USED, pg_prng_uint64(&pg_global_prng_state));
	if (mlc_guest_find_server(declared) == NULL)
		return false;
	pg_atomic_fetch_add_u32(&mlc_relay->generation, 1);
	return true;
}

bool
mlc_guest_end(const MlcTarget *target)
{
	MlcVisit   *visit;

	foreach_ptr(MlcTarget, other, mlc_targets)
	{
		if (other->server == target->server && !other->guest->is_vacant)
			return false;
	}
	if ((visit = mlc_visit_find(target->server, MLC_VISIT_REFUSED)) != NULL)
		mlc_visit_remove(visit);
	if ((visit = mlc_visit_find(target->server, MLC_VISIT_USED)) != NULL)
		mlc_visit_set_state(visit, MLC_VISIT_LEFT);
	mlc_segment_wake_launcher();
	pg_atomic_fetch_add_u32(&mlc_relay->generation, 1);
	return true;
}

/* ---- what a guest sends ---- */

/*
 * A batch has one event for each key, so that of mlcache.invalidate() may have replaced a rule's.
 * Returns the deletion that it stands for, or NULL if no rule deletes its key.
 */
static MlcBatchEvent *
as_deletion(const MlcBatchEvent *event, List *deleting)
{
	foreach_ptr(MlcRelayRule, rule, deleting)
	{
		MlcBatchEvent *deletion;

		if (!mlc_key_gives(rule->template, event->key, event->keylen))
			continue;
		deletion = palloc(sizeof(MlcBatchEvent));
		*deletion = *event;
		deletion->op = MLC_OP_INVALIDATE;
		deletion->rule = rule;
		deletion->payload = NULL;
		deletion->payloadlen = 0;
		return deletion;
	}
	return NULL;
}

List *
mlc_guest_select(const MlcTarget *target, List *events)
{
	List	   *deleting = mlc_rulebook_deleting(target->server->serverid);
	bool		takes_patterns = !mlc_guest_spares_keys(target->server);
	List	   *selected = NIL;

	if (MLC_FAULT_SKIP("guest-events"))
		return events;
	foreach_ptr(MlcBatchEvent, event, events)
	{
		MlcBatchEvent *sent = NULL;

		if (event->op == MLC_OP_PATTERN)
			sent = takes_patterns ? event : NULL;
		else if (mlc_rulebook_deletes(event->rule))
			sent = event;
		else if (event->op != MLC_OP_TRUNCATE && !mlc_batch_goes_last(event->op))
			sent = as_deletion(event, deleting);
		if (sent)
			selected = lappend(selected, sent);
	}
	return selected;
}

List *
mlc_guest_purgeable(const MlcTarget *target, List *rules)
{
	List	   *deleting = NIL;

	if (!mlc_claim_is_guest(target->server->ns))
		return rules;

	/* launch/farewell has no rules, and so cannot tell whose the keys are. */
	if (target->guest == NULL || target->guest->spares_keys)
		return NIL;
	foreach_ptr(MlcRelayRule, rule, rules)
	{
		if (mlc_rulebook_deletes(rule))
			deleting = lappend(deleting, rule);
	}
	return deleting;
}

bool
mlc_guest_spares_keys(const MlcServer *server)
{
	foreach_ptr(MlcTarget, target, mlc_targets)
	{
		if (target->server == server && target->guest && target->guest->spares_keys)
			return !MLC_FAULT_SKIP("guest-spares");
	}
	return false;
}
