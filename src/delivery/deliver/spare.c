/*-------------------------------------------------------------------------
 *
 * delivery/deliver/spare.c
 *	  A connection in reserve, to disarm a Redis that takes no new one.
 *
 * The relay gives its connection up at any failure.  A Redis that has too many clients, or
 * a new password, then cannot be told anything, and goes on serving those who are connected.
 * Only PING is sent over this connection, against Redis' idle timeout, so no write can block it.
 *
 * It also ends the arming of a master that another one has replaced behind the same address,
 * since that master refuses all else once it is a replica.
 *
 * The call names the arming that it ends, so it does no harm if it arrives late.  A target
 * with a term needs none of this, since its arming runs out.  Never waits.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/clock.h"
#include "base/fault.h"
#include "delivery/deliver/arming.h"
#include "delivery/deliver/frontier.h"
#include "delivery/deliver/spare.h"
#include "redis/calls_state.h"
#include "redis/claim.h"
#include "redis/open.h"
#include "utils/memutils.h"

#define LOOK_AGAIN 1000			/* ms */

/* Times are those of mlc_clock_ms(). */
struct MlcSpare
{
	MemoryContext context;		/* of conn and nonce */
	MlcConn    *conn;			/* NULL: none */
	char	   *nonce;			/* of the arming that it was opened under */
	uint64		process;		/* that had this arming */
	bool		usable;			/* it is logged in */
	bool		asked;			/* to disarm */
	int64		look_at;
	int64		live_at;		/* when the target was last not failing */
};

MlcSpare *
mlc_spare_create(void)
{
	MlcSpare   *spare = palloc0(sizeof(MlcSpare));

	spare->context = AllocSetContextCreate(CurrentMemoryContext, "mlcache spare", ALLOCSET_SMALL_SIZES);
	return spare;
}

static void
hang_up(MlcSpare *spare)
{
	MemoryContextReset(spare->context);
	spare->conn = NULL;
	spare->usable = spare->asked = false;
}

/* False if the connection is lost. */
static bool
ping(MlcConn *conn)
{
	const char *command = "PING";
	size_t		len = strlen(command);

	(void) mlc_conn_push(conn);
	while (mlc_conn_is_open(conn) && mlc_conn_pending(conn) > 0 && mlc_conn_ready(conn))
		(void) mlc_conn_reply(conn);
	if (mlc_conn_is_open(conn) && mlc_conn_pending(conn) == 0 && !mlc_conn_check_closed(conn))
	{
		mlc_conn_append(conn, 1, &command, &len);
		(void) mlc_conn_push(conn);
	}
	return mlc_conn_is_open(conn);
}

static void
keep_open(MlcTarget *target, int64 now)
{
	MlcSpare   *spare = target->spare;
	MlcConnOpening opening;

	/* Under a new nonce, the address may lead to another process. */
	if (spare->conn && strcmp(spare->nonce, target->frontier->nonce) != 0)
		hang_up(spare);
	else if (now < spare->look_at)
		return;
	if (spare->usable && (spare->asked || !ping(spare->conn)))
		hang_up(spare);
	if (spare->conn == NULL)
	{
		spare->nonce = MemoryContextStrdup(spare->context, target->frontier->nonce);
		spare->process = target->stat->process;
		spare->conn = mlc_conn_create(spare->context, &target->options);
		mlc_conn_set_role(spare->conn, "spare");
	}
	opening = mlc_conn_open_nowait(spare->conn);
	spare->usable = opening == MLC_CONN_OPENED;
	spare->look_at = opening == MLC_CONN_OPENING ? now : now + LOOK_AGAIN;
	if (opening == MLC_CONN_FAILED)
		hang_up(spare);
}

static bool
disarm(MlcTarget *target)
{
	MlcSpare   *spare = target->spare;
	bool		done = false;

	if (!spare->asked)
	{
		spare->asked = true;
		mlc_call_append(spare->conn, mlc_call_suspend(target->server->ns, mlc_claim_holder(), spare->nonce, false));
		mlc_call_append(spare->conn, mlc_call_suspend(target->server->ns, mlc_claim_holder(), spare->nonce, true));
	}
	(void) mlc_conn_push(spare->conn);
	while (mlc_conn_is_open(spare->conn) && mlc_conn_pending(spare->conn) > 0)
	{
		if (!mlc_conn_ready(spare->conn))
			return done;
		done |= mlc_arming_is_suspended(target, mlc_conn_reply(spare->conn));
	}
	hang_up(spare);
	return done;
}

bool
mlc_spare_run(MlcTarget *target)
{
	MlcSpare   *spare = target->spare;
	int64		now = mlc_clock_ms();

	if (spare->usable && spare->process != target->stat->process)
	{
		if (!spare->asked)
			spare->look_at = now + LOOK_AGAIN;
		if (now < spare->look_at)
			return disarm(target);
		hang_up(spare);
	}
	if (target->state == MLC_TARGET_ARMED && target->server->term == 0)
		keep_open(target, now);
	else if (target->state == MLC_TARGET_ARMED && spare->conn)
		hang_up(spare);
	if (mlc_target_is_live(target) || target->server->paused)
		spare->live_at = now;
	return spare->usable && now - spare->live_at >= MLC_REFUSAL_GRACE && !MLC_FAULT_SKIP("relay-suspend") && disarm(target);
}
