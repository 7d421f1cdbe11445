/*-------------------------------------------------------------------------
 *
 * deliver/target.c
 *	  One Redis: connect, find out what it knows, purge, arm.
 *
 * A relay adopts a server under a nonce of its own: a publication that a dead
 * relay left in a socket buffer is refused; its other late commands are
 * harmless, being removals or guarded by version.  The function library keeps
 * the nonce in volatile memory, too: a server that restarted or was promoted
 * is not armed until a relay has delivered and said so.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xlog.h"
#include "base/fault.h"
#include "base/guc.h"
#include "base/wal.h"
#include "catalog/pg_user_mapping.h"
#include "cluster/group.h"
#include "deliver/deliver.h"
#include "deliver/free.h"
#include "deliver/purge.h"
#include "deliver/shape.h"
#include "deliver/target.h"
#include "deliver/tenure.h"
#include "deliver/term.h"
#include "foreign/foreign.h"
#include "mb/pg_wchar.h"
#include "miscadmin.h"
#include "redis/calls_state.h"
#include "redis/script.h"
#include "redis/server.h"
#include "redis/size.h"
#include "relay/refresh.h"
#include "utils/builtins.h"
#include "utils/memutils.h"

#define SIGNATURE_LEN 8

/* What all nonces of this process begin with. */
static char signature[SIGNATURE_LEN] = "";

uint64		mlc_target_connections = 0;
uint64		mlc_target_openings = 0;

/* ---- life ---- */

static void
close_connection(MlcTarget *target)
{
	mlc_conn_close(target->conn);
	mlc_term_stop(target);
	mlc_refresh_forget(target);
	target->awaits = 0;
	mlc_target_connections++;
}

static MlcTarget *
create(MemoryContext context, MlcServer *server, int number,
	   MlcTargetStat *stat)
{
	MlcTarget  *target = MemoryContextAllocZero(context, sizeof(MlcTarget));

	target->context = context;
	target->server = server;
	target->serverid = server->serverid;
	target->number = number;
	target->name = target->label = server->name;
	target->options = server->options;
	target->fingerprint = server->fingerprint;
	target->ns = server->ns;
	target->stream = server->stream;
	target->stat = stat;
	target->state = MLC_TARGET_DOWN;
	target->node = -1;
	target->conn = mlc_conn_create(context, &target->options);
	return target;
}

MlcTarget *
mlc_target_create(MemoryContext parent, Oid serverid, int number,
				  MlcTargetStat *stat)
{
	MemoryContext context = AllocSetContextCreate(parent, "mlcache target",
												  ALLOCSET_DEFAULT_SIZES);
	MemoryContext old = MemoryContextSwitchTo(context);
	MlcTarget  *target = create(context, mlc_server_load(serverid), number, stat);

	MemoryContextSwitchTo(old);
	return target;
}

MlcTarget *
mlc_target_create_member(MlcGroup *group, MlcServer *server,
						 MemoryContext parent, int number, MlcTargetStat *stat)
{
	MemoryContext context = AllocSetContextCreate(parent, "mlcache target",
												  ALLOCSET_DEFAULT_SIZES);
	MlcTarget  *target = create(context, server, number, stat);

	target->group = group;
	target->paused = server->paused;
	if (target->paused)
		target->state = MLC_TARGET_PAUSED;
	return target;
}

void
mlc_target_set_node(MlcTarget *target, const MlcNode *node)
{
	MemoryContext old = MemoryContextSwitchTo(target->context);

	target->place.host = pstrdup(node->host);
	target->place.port = node->port;
	target->label = psprintf("%s/%s:%d", target->name, node->host, node->port);
	mlc_cluster_options(&target->group->server->options, &target->place,
						&target->options);
	close_connection(target);
	target->conn = mlc_conn_create(target->context, &target->options);
	MemoryContextSwitchTo(old);
	LWLockAcquire(mlc_shared->lock, LW_EXCLUSIVE);
	snprintf(target->stat->node, MLC_NODE_LEN, "%s:%d", node->host, node->port);
	LWLockRelease(mlc_shared->lock);
}

void
mlc_target_destroy(MlcTarget *target)
{
	close_connection(target);
	mlc_term_depose(target);
	MemoryContextDelete(target->context);
}

static void
set_state(MlcTarget *target, MlcTargetState state)
{
	target->state = state;
	target->tenure.served |= state == MLC_TARGET_ARMED;
	LWLockAcquire(mlc_shared->lock, LW_EXCLUSIVE);
	target->stat->state = state;
	LWLockRelease(mlc_shared->lock);
}

bool
mlc_target_is_live(MlcTarget *target)
{
	return target->state == MLC_TARGET_CATCHUP ||
		target->state == MLC_TARGET_ARMED;
}

bool
mlc_target_is_reached(MlcTarget *target)
{
	return mlc_target_is_live(target) && !target->aside;
}

bool
mlc_target_is_idle(MlcTarget *target)
{
	return mlc_target_is_live(target) &&
		target->expect_next == target->nexpect;
}

/* Nothing is in flight any more. */
static void
leave(MlcTarget *target)
{
	close_connection(target);
	mlc_answer_forget(target);
	target->aside = target->behind = false;
	mlc_free_forget(target);
}

void
mlc_target_pause(MlcTarget *target, bool paused)
{
	target->paused = paused;
	if (paused)
		leave(target);
	else
		target->retry_at = 0;
	set_state(target, paused ? MLC_TARGET_PAUSED : MLC_TARGET_DOWN);
}

void
mlc_target_put_off(MlcTarget *target, int pause, const char *reason)
{
	leave(target);
	target->retry_at = TimestampTzPlusMilliseconds(GetCurrentTimestamp(), pause);
	if (target->state != MLC_TARGET_GIVEN_UP)
		set_state(target, MLC_TARGET_DOWN);
	if (reason == NULL)
		return;
	LWLockAcquire(mlc_shared->lock, LW_EXCLUSIVE);
	strlcpy(target->stat->error, reason,
			pg_mbcliplen(reason, strlen(reason), MLC_ERROR_LEN - 1) + 1);
	target->stat->error_at = GetCurrentTimestamp();
	LWLockRelease(mlc_shared->lock);
}

void
mlc_target_fail(MlcTarget *target, const char *reason)
{
	char		message[MLC_ERROR_LEN];

	strlcpy(message, reason, sizeof(message));
	mlc_size_failed(target->conn, message);
	leave(target);
	target->backoff = target->backoff == 0 ? 20 :
		Min(target->backoff * 2, mlc_reconnect_max);
	target->retry_at = TimestampTzPlusMilliseconds(GetCurrentTimestamp(),
												   target->backoff);
	if (target->state != MLC_TARGET_GIVEN_UP)
		target->state = MLC_TARGET_DOWN;

	LWLockAcquire(mlc_shared->lock, LW_EXCLUSIVE);
	if (strcmp(target->stat->error, message) != 0 ||
		target->stat->state == MLC_TARGET_ARMED)
	{
		LWLockRelease(mlc_shared->lock);
		ereport(WARNING,
				(errcode(ERRCODE_CONNECTION_FAILURE),
				 errmsg("mlcache: server \"%s\" is out of reach", target->label),
				 errdetail("%s", message)));
		LWLockAcquire(mlc_shared->lock, LW_EXCLUSIVE);
	}
	target->stat->state = target->state;
	target->stat->errors++;
	strlcpy(target->stat->error, message, MLC_ERROR_LEN);
	target->stat->error_at = GetCurrentTimestamp();
	LWLockRelease(mlc_shared->lock);
}

void
mlc_target_check_closed(MlcTarget *target)
{
	if (mlc_target_is_idle(target) && mlc_conn_check_closed(target->conn))
		mlc_target_fail(target, mlc_conn_error(target->conn));
}

/* ---- small round trips ---- */

/* True if the reply is there and no error; otherwise fails the target. */
bool
mlc_target_good(MlcTarget *target, MlcReply *reply, const char *what)
{
	if (reply == NULL)
	{
		mlc_target_fail(target, mlc_conn_error(target->conn));
		return false;
	}
	if (reply->type == MLC_REPLY_ERROR)
	{
		mlc_target_fail(target, psprintf("%s: %s", what, reply->str));
		return false;
	}
	return true;
}

MlcReply *
mlc_target_call(MlcTarget *target, MlcCall *call)
{
	const char *function = call->function;
	MlcReply   *reply = mlc_call_ask(target->conn, call);

	return mlc_target_good(target, reply, function) ? reply : NULL;
}

void
mlc_target_new_nonce(char *nonce)
{
	uint8		bytes[MLC_NONCE_LEN / 2];

	if (!pg_strong_random(bytes, sizeof(bytes)))
		ereport(ERROR,
				(errcode(ERRCODE_INTERNAL_ERROR),
				 errmsg("could not generate a random nonce")));
	for (int i = 0; i < (int) lengthof(bytes); i++)
		sprintf(nonce + 2 * i, "%02x", bytes[i]);
	if (signature[0] == '\0')
		memcpy(signature, nonce, SIGNATURE_LEN);
	memcpy(nonce, signature, SIGNATURE_LEN);
}

static char *
system_identifier(void)
{
	return psprintf(UINT64_FORMAT, GetSystemIdentifier());
}

/* ---- connect ---- */

/* A history that goes on at applied, and serves nobody yet. */
static bool
begin(MlcTarget *target, MlcVersion applied)
{
	return mlc_target_call(target, mlc_call_begin(target->ns, target->nonce,
												  system_identifier(), applied)) != NULL;
}

/* Starts a new history: everything of ours goes, then applied = position. */
static bool
start_over(MlcTarget *target, MlcVersion position, HTAB *rules,
		   const char *reason)
{
	ereport(LOG,
			(errmsg("mlcache: server \"%s\" is purged", target->label),
			 errdetail("%s", reason)));
	mlc_target_new_nonce(target->nonce);
	if (!mlc_target_call(target, mlc_call_disarm(target->ns, target->nonce, system_identifier())))
		return false;
	MLC_FAULT("relay-purge");
	if (!MLC_FAULT_SKIP("relay-purge") && !mlc_purge_all(target, rules))
		return false;
	if (!begin(target, position))
		return false;
	target->applied = target->published = target->applying = position;
	LWLockAcquire(mlc_shared->lock, LW_EXCLUSIVE);
	target->stat->purges++;
	LWLockRelease(mlc_shared->lock);
	target->fresh = true;
	return true;
}

/* Why what the server holds cannot be caught up, or NULL if it can. */
static const char *
gap(MlcStateAnswer *state, MlcVersion *applied, MlcVersion position,
	XLogRecPtr confirmed)
{
	if (strcmp(state->sysid, system_identifier()) != 0)
		return state->sysid[0] == '\0' ? "It holds no state of this database." :
			"It belonged to a database system with another identifier.";
	if (!mlc_version_parse(state->applied, strlen(state->applied), applied))
		return "It does not know what was applied.";
	if (MLC_FAULT_SKIP("relay-gap"))
		return NULL;
	if (applied->tli != position.tli)
		return "What was applied there belongs to another timeline.";
	if (applied->lsn < confirmed)
		return "It is further behind than the redelivery window.";
	if (applied->lsn > GetXLogInsertRecPtr())
		return "It is ahead of this server.";
	return NULL;
}

/*
 * Must nobody read while the server is caught up?  A batch that was in flight
 * may have been delivered in part.  Delivering it again is idempotent but for
 * one case: what replicates creates, and may bring an older row back where a
 * later change of the same batch has removed the entry already.
 */
static bool
redelivery_shows(MlcTarget *target, MlcStateAnswer *state, HTAB *rules)
{
	HASH_SEQ_STATUS status;
	MlcRelayRule *rule;
	bool		found = false;

	if (strcmp(state->applied, state->applying) == 0 ||
		MLC_FAULT_SKIP("relay-redelivery"))
		return false;
	hash_seq_init(&status, rules);
	while ((rule = hash_seq_search(&status)) != NULL)
		found |= rule->replicate &&
			(rule->id != MLC_RULE_FREE || mlc_free_any(target));
	return found;
}

/* What the server knows is known, and it is delivered to from now on. */
static void
enter(MlcTarget *target, bool armed)
{
	mlc_answer_forget(target);
	target->aside = target->behind = false;
	target->known = target->published;
	target->arm_at = mlc_wal_insert_end();
	if (target->commits)
		pfree(target->commits);
	if (!armed)
		mlc_term_disarmed(target);
	target->commits = armed ? NULL :
		mlc_commits_snapshot(target->context, MyDatabaseId);
	set_state(target, armed ? MLC_TARGET_ARMED : MLC_TARGET_CATCHUP);
	LWLockAcquire(mlc_shared->lock, LW_EXCLUSIVE);
	target->stat->applied_tli = target->applied.tli;
	target->stat->applied_lsn = target->applied.lsn;
	target->stat->catch_up_from = target->applied.lsn;
	target->stat->catch_up_at = GetCurrentTimestamp();
	LWLockRelease(mlc_shared->lock);
}

bool
mlc_target_is_at_rest(MlcTarget *target)
{
	while (!mlc_target_poll(target) && mlc_target_is_live(target))
		(void) mlc_conn_wait(target->conn);
	return mlc_target_is_live(target);
}

bool
mlc_target_take_back(MlcTarget *target, MlcVersion applied)
{
	if (!mlc_target_is_at_rest(target))
		return false;
	target->applied = target->published = target->applying = applied;
	mlc_target_new_nonce(target->nonce);
	if (!begin(target, applied))
		return false;
	enter(target, false);
	return true;
}

bool
mlc_target_start_over(MlcTarget *target, MlcVersion position, HTAB *rules,
					  const char *reason)
{
	if (!mlc_target_is_at_rest(target) || !start_over(target, position, rules, reason))
		return false;
	enter(target, false);
	return true;
}

/* Has another relay armed it since this one did? */
static bool
is_stolen(MlcTarget *target, MlcStateAnswer *state)
{
	return target->tenure.served && state->armed &&
		strncmp(state->nonce, signature, SIGNATURE_LEN) != 0;
}

/* Goes on where a server stands that can be caught up. */
static bool
adopt(MlcTarget *target, MlcStateAnswer *state, HTAB *rules, bool *armed)
{
	char		nonce[MLC_NONCE_LEN + 1];

	target->fresh = false;
	mlc_target_new_nonce(nonce);
	if (!redelivery_shows(target, state, rules) && mlc_term_may_adopt(target))
	{
		MlcReply   *adopted;

		/* the very process that a relay of this database armed? */
		adopted = mlc_target_call(target, mlc_call_adopt(target->ns, state->nonce, nonce));
		if (adopted == NULL)
			return false;
		*armed = adopted->integer == 1;
	}
	strlcpy(target->nonce, nonce, sizeof(target->nonce));
	target->published = target->applied;
	target->applying = target->applied;
	if (!*armed)
		return begin(target, target->applied);
	if (mlc_version_parse(state->applying, strlen(state->applying), &target->applying))
		return mlc_term_begin(target);
	mlc_target_fail(target, "Its state does not say what is being applied.");
	return false;
}

bool
mlc_target_open(MlcTarget *target)
{
	MlcConnOpening opening = mlc_conn_open_nowait(target->conn);

	if (opening == MLC_CONN_FAILED)
		mlc_target_fail(target, mlc_conn_error(target->conn));
	else if (target->awaits != mlc_conn_awaits(target->conn) ||
			 target->awaits_socket != mlc_conn_socket(target->conn))
	{
		target->awaits = mlc_conn_awaits(target->conn);
		target->awaits_socket = mlc_conn_socket(target->conn);
		mlc_target_openings++;
	}
	return opening == MLC_CONN_OPENED;
}

bool
mlc_target_connect(MlcTarget *target, MlcVersion position,
				   XLogRecPtr confirmed, HTAB *rules)
{
	MlcStateAnswer *state;
	const char *reason = NULL;
	char	   *error;
	bool		replaced = false;
	bool		armed = false;

	if (!mlc_conn_open(target->conn))
	{
		mlc_target_fail(target, mlc_conn_error(target->conn));
		return false;
	}
	mlc_target_connections++;
	if (!mlc_script_ensure(target->conn, &error))
	{
		mlc_target_fail(target, error);
		return false;
	}
	if (target->group && !mlc_group_place(target, &replaced))
		return false;
	if (!mlc_tenure_claim(target))
		return false;
	if (!replaced)
	{
		MlcReply   *reply = mlc_target_call(target, mlc_call_state(target->ns));

		if (reply == NULL)
			return false;
		state = mlc_call_read_state(reply);
		reason = gap(state, &target->applied, position, confirmed);
		if (reason == NULL && mlc_shape_is_unconverted(target))
			reason = "Its entries are not in UTF-8.";
		if (is_stolen(target, state))
		{
			if (!mlc_tenure_stolen(target))
				return false;
			reason = "Another relay has armed it under this namespace.";
		}
		if (reason ? !start_over(target, position, rules, reason) :
			!adopt(target, state, rules, &armed))
			return false;
	}
	if (!mlc_purge_remember(target, rules) || !mlc_shape_tell_all(target))
		return false;
	enter(target, armed);
	LWLockAcquire(mlc_shared->lock, LW_EXCLUSIVE);
	target->stat->reconnects++;
	LWLockRelease(mlc_shared->lock);
	ereport(LOG,
			(errmsg("mlcache: server \"%s\" is connected, applied up to %X/%X%s",
					target->label, LSN_FORMAT_ARGS(target->applied.lsn),
					armed ? ", armed" : "")));
	if (target->group)
		mlc_group_joined(target, reason != NULL);
	return mlc_target_is_live(target);
}

bool
mlc_target_arm(MlcTarget *target)
{
	MLC_FAULT("relay-before-arm");
	if (target->server->term > 0 && !mlc_term_begin(target))
		return false;
	if (!mlc_target_call(target, mlc_call_arm(target->ns, target->nonce)))
		return false;
	target->backoff = 0;
	set_state(target, MLC_TARGET_ARMED);
	LWLockAcquire(mlc_shared->lock, LW_EXCLUSIVE);
	target->stat->error[0] = '\0';
	LWLockRelease(mlc_shared->lock);
	ereport(LOG, (errmsg("mlcache: server \"%s\" is armed", target->label)));
	return true;
}

void
mlc_target_retire(MlcTarget *target, HTAB *rules)
{
	if (!mlc_target_is_at_rest(target) || !mlc_purge_depart(target, rules))
		return;
	target->tenure.emptied = true;
	ereport(LOG,
			(errmsg("mlcache: server \"%s\" is purged", target->label),
			 errdetail("This database has no cache rules any more.")));
}
