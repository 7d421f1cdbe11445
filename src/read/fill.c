/*-------------------------------------------------------------------------
 *
 * read/fill.c
 *	  Loads what no cache had, and fills under the leases.
 *
 * In a database without a Redis server the ticket of L1 is all the lease there is.
 * Such a read has the state MLC_READ_LEASE and no link.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "access/xlog.h"
#include "base/clock.h"
#include "base/compat.h"
#include "base/fault.h"
#include "base/guc.h"
#include "base/list.h"
#include "read/fill.h"
#include "read/lease.h"
#include "read/load.h"
#include "read/rewrite.h"
#include "redis/calls_waiver.h"
#include "redis/size.h"
#include "rule/access.h"
#include "rule/match.h"
#include "shm/delivery.h"
#include "shm/durable.h"
#include "shm/stats.h"
#include "utils/builtins.h"
#include "utils/inval.h"
#include "utils/snapmgr.h"

#define ANSWERED_FILLS 32		/* the first so many, and then one in so many */
#define LEASE_SHARE 8			/* no load begins after this part of a lease */
#define UNANSWERED_SIZE 8192	/* bytes that Redis takes in one read */

/* ---- the steps of everybody who fills ---- */

MlcVersion
mlc_fill_push_snapshot(bool latest)
{
	if (latest)
		PushActiveSnapshot(GetLatestSnapshot());
	else
	{
		CommandCounterIncrement();
		PushActiveSnapshot(GetTransactionSnapshot());
	}
	return mlc_read_end_of_wal();
}

int64
mlc_fill_ttl(const MlcRule *rule, bool found)
{
	return found ? rule->expiry : rule->negative_ttl > 0 ? rule->negative_ttl : mlc_negative_ttl;
}

bool
mlc_fill_was_taken(const MlcReply *reply)
{
	return reply->type == MLC_REPLY_STRING && strcmp(reply->str, "ok") == 0;
}

/* ---- reads by key ---- */

/*
 * A standby may fill only if it has replayed what may be in Redis already,
 * and if Redis speaks of its own timeline.
 */
static bool
may_fill(MlcRead *read)
{
	MlcVersion	end;

	if (!RecoveryInProgress() || MLC_FAULT_SKIP("get-standby"))
		return true;
	end = mlc_read_end_of_wal();
	return end.tli == read->applied.tli &&
		mlc_version_compare(end, mlc_version_later(read->applied, read->applying)) >= 0;
}

/* Gives such leases back.  A master that does not know its applying is asked to learn it. */
static void
forgo_unreplayed(MlcRead *reads, int n)
{
	List	   *asked = NIL;

	for (int i = 0; i < n; i++)
	{
		MlcRead    *read = &reads[i];

		if (read->state != MLC_READ_LEASE || may_fill(read))
			continue;
		if (read->link && mlc_call_is_waived(read->applying) && !list_member_ptr(asked, read->link))
		{
			mlc_call_append(read->link->conn, mlc_call_want_applying(read->link->ns));
			asked = lappend(asked, read->link);
		}
		mlc_lease_give_back(read);
	}
}

bool
mlc_fill_alone(MlcRead *read)
{
	MlcRelayShared *relay = mlc_segment_my_relay();

	if (relay == NULL || mlc_link_default() != NULL)
		return false;
	MLC_FAULT("lease-before-ticket");
	read->lease.has_line = mlc_l1_begin_sparing(read->key, read->keylen, &read->ticket);

	/* A relay that still knows a server removes the keys of its namespace. */
	if (read->ticket.token == 0 || mlc_delivery_states(relay, MLC_ALL_SERVERS) != 0)
	{
		mlc_lease_drop_line(read);
		return false;
	}
	read->applied.lsn = pg_atomic_read_u64(&relay->safe_lsn);
	read->applied.tli = GetWALInsertionTimeLine();
	read->state = MLC_READ_LEASE;
	return true;
}

bool
mlc_fill_rule_is_lost(const MlcRead *read)
{
	MlcRule    *rule;

	/* A session that had its locks already hears of a detach only here. */
	AcceptInvalidationMessages();
	if (read->rules_seen == mlc_rule_changes || MLC_FAULT_SKIP("get-detached"))
		return false;
	rule = mlc_match_key(read->key, read->keylen);
	return rule == NULL || rule->id != read->rule->id;
}

/*
 * A deploy can replace a key's rule at any moment, so a read whose rule has gone
 * looks its key up again.  Its result is not cached: the relay may have purged the
 * old rule before we got the lease, and will not come back to its keys.
 */
static void
load_one(MlcRead *read, MlcFillIntent *intent)
{
	char	   *payload = NULL;
	uint32		len = 0;
	MlcLoad		found;

	found = mlc_load_row(read->rule, read->key, read->keylen, intent, &payload, &len,
						 &read->own);
	while (found == MLC_LOAD_FOREIGN || mlc_fill_rule_is_lost(read))
	{
		if (read->state == MLC_READ_LEASE)
			mlc_lease_give_back(read);
		if (found == MLC_LOAD_FOREIGN)
			mlc_match_forget();
		else if (mlc_match_key(read->key, read->keylen) == NULL)
			break;				/* the old rule's row is the only answer */
		read->rules_seen = mlc_rule_changes;
		read->rule = mlc_match_require(read->key, read->keylen);

		/* The deploy may also have written the new rule's rows. */
		(void) mlc_fill_push_snapshot(false);
		found = mlc_load_row(read->rule, read->key, read->keylen, NULL, &payload, &len, &read->own);
		PopActiveSnapshot();
	}
	read->value = NULL;
	if (found == MLC_LOAD_FOUND)
	{
		read->value = cstring_to_text_with_len(payload, len);
		pfree(payload);
	}
	if (read->state == MLC_READ_LEASE && mlc_access_has_own_locale(read->rule))
		read->own = false;
	read->source = MLC_FROM_ROW;
	read->lo = (MlcVersion)
	{
		0, 0
	};
}

void
mlc_fill_load(MlcRead *read)
{
	load_one(read, NULL);
}

static bool
fills_document(const MlcRead *read)
{
	return read->state == MLC_READ_LEASE && read->rule->document != 0;
}

/*
 * Loads what is left, all with one snapshot.  Returns the end of WAL read after
 * it was taken: it has seen no more.  Under leases, it lowers *n to what it had time for.
 */
static MlcVersion
load(MlcRead *reads, int *n, bool own_snapshot, bool leased)
{
	int64		start = leased && *n > 1 ? mlc_clock_ms() : 0;
	MlcFillIntent intent = {0};
	MlcVersion	hi;
	int			previous = 0;

	MLC_FAULT("get-before-load");
	for (int i = 0; i < *n && intent.since == 0; i++)
		if (fills_document(&reads[i]))
			mlc_extras_intend_fill(&intent);
	hi = mlc_fill_push_snapshot(own_snapshot);
	MLC_FAULT("get-snapshot");
	for (int i = 1; i < *n; i++)
		mlc_lease_park(&reads[i], true);
	for (int i = 0; i < *n; i++)
	{
		if (reads[i].state == MLC_READ_DONE || reads[i].state == MLC_READ_BUSY)
			continue;
		if (*n > 1)
		{
			mlc_lease_park(&reads[previous], true);
			mlc_lease_park(&reads[i], false);
			previous = i;
		}
		mlc_lease_load_begins(&reads[i]);
		load_one(&reads[i], fills_document(&reads[i]) ? &intent : NULL);
		mlc_lease_load_ends(&reads[i]);
		if (start != 0 && mlc_clock_ms() - start > mlc_lease_timeout / LEASE_SHARE)
			*n = i + 1;
	}
	PopActiveSnapshot();
	return hi;
}

static void
append_fill(MlcRead *read, const char *token, MlcVersion hi)
{
	const char *payload = read->value ? VARDATA_ANY(read->value) : NULL;
	uint32		len = read->value ? VARSIZE_ANY_EXHDR(read->value) : 0;

	read->pttl = mlc_fill_ttl(read->rule, payload != NULL);
	mlc_size_sent(read->link->conn, read->key, read->keylen, len);
	mlc_call_append(read->link->conn,
					mlc_call_fill(read->key, read->keylen, token, payload, len, read->pttl,
								  read->applied, hi, read->link->ns));
}

static bool
is_fill(MlcRead *read, MlcLink *link)
{
	return read->state == MLC_READ_LEASE && read->link == link;
}

static void
note_filled(MlcRead *read)
{
	int64		ttl = mlc_fill_ttl(read->rule, read->value != NULL);

	mlc_stats_rule(read->rule->id, MLC_RULE_FILLS, 1);
	read->state = MLC_READ_DONE;
	read->source = MLC_FROM_LOAD;
	read->lo = read->applied;
	read->pttl = ttl > 0 ? ttl : -1;
}

static bool
put_into_l1(MlcRead *read, MlcVersion lo, int64 ttl)
{
	return mlc_l1_fill(&read->ticket, read->key, read->keylen, read->rule->id,
					   read->value ? VARDATA_ANY(read->value) : NULL,
					   read->value ? VARSIZE_ANY_EXHDR(read->value) : 0, lo, ttl, NULL, 0);
}

/*
 * Whatever makes a load too old for Redis voids its ticket, too.  So a fill that L1
 * takes needs no answer, and the next user of the link drops that.  Redis may also
 * refuse for want of rights or memory, which the fills that do wait find out.
 */
static bool
fill_unanswered(MlcLink *link, MlcRead *read)
{
	if (link->fills_taken < ANSWERED_FILLS || link->fills_taken % ANSWERED_FILLS == 0 ||
		(read->value && VARSIZE_ANY_EXHDR(read->value) > UNANSWERED_SIZE) || RecoveryInProgress() ||
		!put_into_l1(read, read->applied, read->pttl))
		return false;
	link->fills_taken++;
	note_filled(read);
	(void) mlc_link_send_whole(link);
	return true;
}

/* Fills one server with what was loaded under its leases. */
static void
fill_link(MlcLink *link, MlcRead *reads, int n, const char *token,
		  MlcVersion hi)
{
	uint64		start = mlc_clock_ns();
	List	   *failed = NIL;

	if (!mlc_conn_is_open(link->conn) || !mlc_link_drain(link))
		return;
	for (int i = 0; i < n; i++)
		if (is_fill(&reads[i], link))
			append_fill(&reads[i], token, hi);
	if (n == 1 && fill_unanswered(link, reads))
		return;
	for (int i = 0; i < n; i++)
	{
		MlcReply   *reply;

		if (!is_fill(&reads[i], link))
			continue;
		reply = mlc_conn_reply(link->conn);
		if (mlc_size_was_refused(link->conn, reply))
		{
			for (; i < n; i++)
				if (is_fill(&reads[i], link))
					mlc_lease_give_back(&reads[i]);
			return;
		}
		if (reply == NULL)
		{
			mlc_link_fail(link);
			return;
		}
		reads[i].state = MLC_READ_DONE;
		if (!mlc_fill_was_taken(reply))
		{
			mlc_stats_rule(reads[i].rule->id, MLC_RULE_REFUSED, 1);
			if (reply->type == MLC_REPLY_ERROR)
			{
				link->fills_taken = 0;
				failed = lappend(failed, &reads[i]);
			}
			continue;
		}
		link->fills_taken++;
		note_filled(&reads[i]);
	}

	/* A Redis that is full would keep their leases for minutes. */
	foreach_ptr(MlcRead, read, failed)
	{
		mlc_lease_give_back(read);
		read->state = MLC_READ_DONE;
	}
	mlc_stats_since(MLC_TIME_FILL, start);
}

int
mlc_fill_reads(MlcRead *reads, int total, const char *token, bool own_snapshot)
{
	MlcRewriteWatch watch;
	MlcVersion	hi;
	bool		flushed = false;
	bool		leased = false;
	int			n = total;

	forgo_unreplayed(reads, total);
	for (int i = 0; i < total; i++)
		leased |= reads[i].state == MLC_READ_LEASE;
	mlc_rewrite_watch(&watch);
	do
		hi = load(reads, &n, own_snapshot, leased);
	while (mlc_rewrite_missed(&watch));
	for (int i = 0; i < n; i++)
	{
		MlcRead    *read = &reads[i];

		if (read->state != MLC_READ_LEASE)
			continue;
		if (read->link == NULL && read->own)
			note_filled(read);
		else if (!read->own || (read->value &&
								!mlc_size_fits(read->link->conn, read->key, read->keylen,
											   VARDATA_ANY(read->value),
											   VARSIZE_ANY_EXHDR(read->value))))
			mlc_lease_give_back(read);
		else if (!flushed)
		{
			hi.lsn = mlc_durable_flush(hi.lsn);
			flushed = true;
			MLC_FAULT("get-before-fill");
		}
	}
	for (int i = 0; i < n; i++)
		if (reads[i].state == MLC_READ_LEASE)
			fill_link(reads[i].link, reads, n, token, hi);
	for (int i = n; i < total; i++)
	{
		if (reads[i].state != MLC_READ_LEASE)
			continue;
		mlc_lease_give_back(&reads[i]);
		reads[i].state = reads[i].link ? MLC_READ_ASK : MLC_READ_BUSY;
		reads[i].busy = 0;
	}
	return n;
}

void
mlc_fill_l1(MlcRead *read)
{
	int64		ttl = read->pttl;

	if (read->ticket.token == 0 ||
		(read->source != MLC_FROM_L2 && read->source != MLC_FROM_LOAD))
		return;
	if (ttl == -2 || ttl == 0)
		return;					/* gone meanwhile */
	if (ttl < 0)
		ttl = mlc_fill_ttl(read->rule, read->value != NULL);
	if (!put_into_l1(read, read->lo, ttl) && read->link == NULL)
		mlc_lease_end_in_vain(read);
}
