/*-------------------------------------------------------------------------
 *
 * read/read.c
 *	  What all kinds of read share: when a cache may answer, and how the last one went.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "access/xlog.h"
#include "access/xlogrecovery.h"
#include "base/extras.h"
#include "base/fault.h"
#include "base/guc.h"
#include "base/wal.h"
#include "lock/barrier.h"
#include "lock/held.h"
#include "mb/pg_wchar.h"
#include "miscadmin.h"
#include "read/read.h"
#include "shm/delivery.h"
#include "utils/guc.h"
#include "utils/timestamp.h"

#define MOMENT 20				/* ms that a read with max_age waits for the
								 * relay */

static MlcSource last_source = MLC_FROM_NOWHERE;
static MlcVersion last_lo;
static XLogRecPtr own_commit = InvalidXLogRecPtr;

/* A standby caches no recording, and gives a strong key from Redis only. */
bool
mlc_read_is_recorded(void)
{
	return unlikely(mlc_extras_is_recording()) && !RecoveryInProgress() && !MLC_FAULT_SKIP("read-recorded");
}

bool
mlc_read_bypasses(void)
{
	if (MLC_FAULT_SKIP("get-own-writes"))
		return false;
	return TransactionIdIsValid(GetTopTransactionIdIfAny()) ||
		IsolationUsesXactSnapshot() || mlc_read_is_recorded();
}

bool
mlc_read_is_locked(void)
{
	return mlc_held_any() && !MLC_FAULT_SKIP("read-locked");
}

pg_attribute_hot void
mlc_read_note_commit(XLogRecPtr end)
{
	own_commit = end;
}

XLogRecPtr
mlc_read_own_commit(Oid serverid)
{
	MlcRelayShared *relay;

	if (likely(own_commit == InvalidXLogRecPtr) || MLC_FAULT_SKIP("read-own-commit"))
		return InvalidXLogRecPtr;
	relay = mlc_segment_my_relay();
	if (mlc_delivery_has_passed(relay, MLC_ALL_SERVERS, own_commit))
		own_commit = InvalidXLogRecPtr;
	return mlc_delivery_has_passed(relay, serverid, own_commit) ? InvalidXLogRecPtr : own_commit;
}

/* A standby has no relay.  There Redis recalls the lines (lua/near.lua). */
bool
mlc_read_l1_has_lapsed(Oid serverid)
{
	return !mlc_delivery_is_vouched(serverid) && !RecoveryInProgress();
}

XLogRecPtr
mlc_read_owed(MlcBound *bound)
{
	XLogRecPtr	barrier = mlc_barrier_pending(mlc_link_default_server());
	XLogRecPtr	lsn = InvalidXLogRecPtr;

	if (bound && bound->has_version && !bound->met && !RecoveryInProgress())
	{
		lsn = mlc_barrier_undelivered(bound->version.lsn);
		bound->met = lsn == InvalidXLogRecPtr;
	}
	return mlc_read_is_locked() ? mlc_barrier_undelivered(PG_UINT64_MAX) : Max(lsn, barrier);
}

/* Clients say so by a setting that is not ours to define, which every release accepts from every role. */
bool
mlc_read_is_for_holder(const char *key, uint32 keylen)
{
	const char *said = GetConfigOption("mlcache_client.locked", true, false);

	return mlc_held_or_fenced() || (said && strcmp(said, "on") == 0) || mlc_barrier_guards_key(key, keylen);
}

void
mlc_read_await(const char *key, uint32 keylen, XLogRecPtr owed, MlcBound *bound)
{
	MlcRelayShared *relay = mlc_segment_my_relay();
	bool		unmet = bound && bound->has_version && !bound->met;
	bool		delivered;

	if (unmet ? bound->awaited : !mlc_read_is_for_holder(key, keylen))
		return;
	delivered = relay && mlc_delivery_await(relay, mlc_link_default_server(), owed,
											mlc_synchronous_apply_timeout) == MLC_DELIVERED;
	CHECK_FOR_INTERRUPTS();
	if (!delivered && mlc_read_is_for_holder(key, keylen))
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("cannot read a free key under a lock while the relay is behind"),
				 errdetail("Key \"%s\" has no rule, so there is no table to fall back on. A commit that may have changed the key did not reach Redis within mlcache.synchronous_apply_timeout.",
						   pnstrdup(key, pg_mbcliplen(key, keylen, 100))),
				 errhint("Try again, or SELECT * FROM mlcache.health();")));
	if (unmet)
	{
		bound->awaited = !delivered;
		bound->met = delivered;
	}
}

const MlcBound *
mlc_read_raise_bound(const MlcBound *bound, XLogRecPtr lsn)
{
	MlcBound   *raised = palloc0(sizeof(MlcBound));

	raised->has_version = true;
	raised->version.tli = GetWALInsertionTimeLine();
	raised->version.lsn = lsn;
	if (bound && bound->has_version)
		raised->version = mlc_version_later(raised->version, bound->version);
	return raised;
}

bool
mlc_read_young_enough(const MlcBound *bound, Oid serverid)
{
	MlcRelayShared *relay;
	TimestampTz now;
	TimestampTz fresh_at;
	double		lag;			/* ms */
	int			wait;

	if (bound == NULL || !bound->has_age)
		return true;
	if (RecoveryInProgress())
		ereport(ERROR,
				(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
				 errmsg("cannot use max_age on a standby"),
				 errdetail("A standby does not know how old its rows are."),
				 errhint("Use min_version, or read from the primary.")));
	relay = mlc_segment_my_relay();
	if (relay == NULL)
		return false;
	now = GetCurrentTimestamp();
	fresh_at = (TimestampTz) pg_atomic_read_u64(&relay->fresh_at);
	if (TimestampDifferenceExceeds(fresh_at, now, (int) Min(bound->age, INT_MAX)))
	{
		/* It may be another server that is behind. */
		MlcServerProgress own = mlc_delivery_progress(relay, serverid);

		fresh_at = Max(fresh_at, own.fresh_at);
	}
	if (fresh_at == 0)
		return false;
	lag = (now - fresh_at) / 1000.0;
	if (lag <= bound->age && bound->age > 0)
		return true;

	/*
	 * Every commit raises want_lsn before it returns, and fresh_at vouches
	 * for those from before the server's start.  A relay that is late already
	 * is not waited for.
	 */
	if (MLC_FAULT_SKIP("read-age-moment"))
		wait = INT_MAX;
	else if (pg_atomic_read_u64(&relay->live_lsn) >= pg_atomic_read_u64(&relay->due_lsn) &&
			 pg_atomic_read_u64(&relay->away_since) == 0)
		wait = MOMENT;			/* it lags only by what it has not been asked
								 * for */
	else
		wait = lag <= MLC_RELAY_IDLE + MOMENT ? MOMENT : 0;
	return mlc_delivery_await(relay, serverid, pg_atomic_read_u64(&relay->want_lsn),
							  wait) == MLC_DELIVERED;
}

/*
 * Has the relay applied the bound's version there?  Then any hit from now
 * on will do: asked before the first look, since what was looked up before may
 * have gone meanwhile.
 */
static bool
is_applied(MlcVersion version, Oid serverid)
{
	MlcRelayShared *relay = mlc_segment_my_relay();
	MlcVersion	safe;

	if (relay == NULL || RecoveryInProgress())
		return false;
	safe.lsn = pg_atomic_read_u64(&relay->safe_lsn);
	if (safe.lsn < version.lsn && version.tli == GetWALInsertionTimeLine())
		safe.lsn = mlc_delivery_progress(relay, serverid).passed_lsn;
	safe.tli = GetWALInsertionTimeLine();
	pg_read_barrier();
	return safe.lsn != InvalidXLogRecPtr &&
		mlc_version_compare(version, safe) <= 0;
}

MlcVersion
mlc_read_end_of_wal(void)
{
	MlcVersion	end;

	if (RecoveryInProgress())
		end.lsn = GetXLogReplayRecPtr(&end.tli);
	else
	{
		end.lsn = mlc_wal_insert_end();
		end.tli = GetWALInsertionTimeLine();
	}
	return end;
}

void
mlc_read_check_bound(MlcBound *bound, Oid serverid)
{
	char		text[MLC_VERSION_LEN + 1];

	if (bound == NULL || !bound->has_version)
		return;
	if (mlc_read_new_enough(bound, mlc_read_end_of_wal()))
	{
		bound->met = is_applied(bound->version, serverid);
		bound->awaited = false;
		return;
	}
	mlc_version_print(bound->version, text);
	if (RecoveryInProgress())
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("version %s has not arrived at this standby", text),
				 errhint("Try again, or read from the primary.")));
	ereport(ERROR,
			(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
			 errmsg("version %s is later than any commit of this server", text),
			 errhint("Pass a version that mlcache.last_commit_version() has returned.")));
}

void
mlc_read_set_last(MlcSource source, MlcVersion lo)
{
	last_source = source;
	last_lo = lo;
}

void
mlc_read_last(MlcSource *source, MlcVersion *lo)
{
	*source = last_source;
	*lo = last_lo;
}
