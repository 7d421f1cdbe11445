/*-------------------------------------------------------------------------
 *
 * delivery/remote/upstream.c
 *	  The primaries that are followed, in shared memory.
 *
 * The relay lists the logins that its rules need, and the launcher runs a reader for each.
 * The reader only notes how far it has come.  health() judges that, so a reader that is
 * frozen or missing cannot hide a gap.
 *
 * Locks: MlcShared.lock, briefly.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/area.h"
#include "base/catalog.h"
#include "base/clock.h"
#include "base/compat.h"
#include "base/list.h"
#include "base/strings.h"
#include "catalog/pg_foreign_table.h"
#include "miscadmin.h"
#include "delivery/remote/upstream.h"
#include "shm/segment.h"
#include "shm/trouble.h"
#include "utils/syscache.h"

/* In ms. */
#define FIRST_PAUSE 1000
#define LONGEST_PAUSE 120000
#define CALM 600000				/* without a purge; then pauses start over */

#define NO_ROOM "At most " CppAsString2(MLC_MAX_UPSTREAMS) " pairs of a foreign server and a table's owner are followed."
#define MAKE_ROOM "Give the foreign tables one owner, or start another sidecar."

static MlcUpstream *upstreams;

bool
mlc_pace_allows(const MlcPurgePace *pace)
{
	if (MLC_FAULT_SKIP("remote-pause-clock"))
		return pace->pause == 0;
	return mlc_clock_ms() >= pace->last_at + pace->pause || MLC_FAULT_SKIP("remote-pause");
}

void
mlc_pace_note(MlcPurgePace *pace)
{
	int64		now = mlc_clock_ms();

	if (pace->pause == 0 || now - pace->last_at > CALM)
		pace->pause = FIRST_PAUSE;
	else
		pace->pause = Min(2 * pace->pause, LONGEST_PAUSE);
	pace->last_at = now;
}

static Size
area_size(void)
{
	return sizeof(MlcUpstream) * MLC_MAX_UPSTREAMS;
}

void
mlc_upstream_init(void)
{
	static const MlcArea area = {.name = "mlcache primaries",.size = area_size,.memory = (void **) &upstreams};

	mlc_area_want(&area);
}

Oid
mlc_upstream_server_of(const MlcRule *rule)
{
	if (!rule->template->verbatim)
		return InvalidOid;
	return GetSysCacheOid1(FOREIGNTABLEREL, Anum_pg_foreign_table_ftserver, ObjectIdGetDatum(rule->relid));
}

/* The entry of a login, or else a free one, or NULL.  The caller has the lock. */
static MlcUpstream *
find_entry(Oid serverid, Oid owner)
{
	MlcUpstream *vacant = NULL;

	for (int i = MLC_MAX_UPSTREAMS - 1; i >= 0; i--)
	{
		MlcUpstream *entry = &upstreams[i];

		if (entry->dbid == MyDatabaseId && entry->serverid == serverid && entry->owner == owner)
			return entry;
		if (!OidIsValid(entry->dbid))
			vacant = entry;
	}
	return vacant;
}

void
mlc_upstream_list(List *rules)
{
	List	   *servers = NIL;
	List	   *owners = NIL;
	bool		has_room = true;

	foreach_ptr(MlcRule, rule, rules)
	{
		Oid			serverid = mlc_upstream_server_of(rule);

		if (!OidIsValid(serverid))
			continue;
		servers = lappend_oid(servers, serverid);
		owners = lappend_oid(owners, mlc_catalog_owner(rule->relid));
	}
	LWLockAcquire(mlc_shared->lock, LW_EXCLUSIVE);
	for (int i = 0; i < MLC_MAX_UPSTREAMS; i++)
	{
		if (upstreams[i].dbid == MyDatabaseId)
			upstreams[i].wanted = false;
	}
	for (int i = 0; i < list_length(servers); i++)
	{
		MlcUpstream *entry = find_entry(list_nth_oid(servers, i), list_nth_oid(owners, i));

		if (entry == NULL)
		{
			has_room = false;
			continue;
		}
		if (!OidIsValid(entry->dbid))
			entry->listed_at = mlc_clock_ms();
		entry->dbid = MyDatabaseId;
		entry->serverid = list_nth_oid(servers, i);
		entry->owner = list_nth_oid(owners, i);
		entry->wanted = true;
	}
	LWLockRelease(mlc_shared->lock);
	if (servers != NIL)
		mlc_segment_wake_launcher();
	if (has_room)
		mlc_trouble_clear(MyDatabaseId, MLC_FINDING_TOO_MANY_PRIMARIES, NULL);
	else
		(void) mlc_trouble_report(MyDatabaseId, MLC_FINDING_TOO_MANY_PRIMARIES, "foreign tables", NO_ROOM, MAKE_ROOM);
}

MlcWant
mlc_upstream_wanted(MlcDemand *demand)
{
	MlcUpstream *entry = &upstreams[demand->number];
	MlcRelayShared *relay;
	bool		wanted;

	demand->dbid = entry->dbid;
	if (!OidIsValid(demand->dbid))
		return MLC_WANT_NONE;
	relay = mlc_segment_relay(demand->dbid, false);
	LWLockAcquire(mlc_shared->lock, LW_EXCLUSIVE);
	wanted = entry->wanted && relay != NULL && relay->wanted;
	if (!wanted && !demand->runs)
		memset(entry, 0, sizeof(*entry));
	if (!demand->runs && !mlc_pace_allows(&entry->streams))
		wanted = false;
	LWLockRelease(mlc_shared->lock);
	return wanted ? MLC_WANT_AFTER_DELAY : MLC_WANT_NONE;
}

MlcUpstream
mlc_upstream_read(int number)
{
	MlcUpstream copy;

	LWLockAcquire(mlc_shared->lock, LW_SHARED);
	copy = upstreams[number];
	LWLockRelease(mlc_shared->lock);
	return copy;
}

void
mlc_upstream_check_room(Oid serverid, Oid owner)
{
	MlcUpstream *entry;

	LWLockAcquire(mlc_shared->lock, LW_SHARED);
	entry = find_entry(serverid, owner);
	LWLockRelease(mlc_shared->lock);
	if (entry == NULL)
		ereport(ERROR,
				(errcode(ERRCODE_CONFIGURATION_LIMIT_EXCEEDED),
				 errmsg("too many primaries"), errdetail(NO_ROOM), errhint(MAKE_ROOM)));
}

void
mlc_upstream_begun(int number)
{
	LWLockAcquire(mlc_shared->lock, LW_EXCLUSIVE);
	mlc_pace_note(&upstreams[number].streams);
	LWLockRelease(mlc_shared->lock);
}

void
mlc_upstream_set_fresh(int number, int64 fresh_at)
{
	LWLockAcquire(mlc_shared->lock, LW_EXCLUSIVE);
	upstreams[number].fresh_at = fresh_at;
	if (fresh_at != 0)
		upstreams[number].reason[0] = upstreams[number].advice[0] = '\0';
	LWLockRelease(mlc_shared->lock);
}

void
mlc_upstream_explain(int number, const char *reason, const char *advice)
{
	MlcUpstream *entry = &upstreams[number];

	LWLockAcquire(mlc_shared->lock, LW_EXCLUSIVE);
	mlc_strings_copy_clipped(entry->reason, reason, sizeof(entry->reason));
	mlc_strings_copy_clipped(entry->advice, advice, sizeof(entry->advice));
	LWLockRelease(mlc_shared->lock);
}

char *
mlc_upstream_gap(const MlcUpstream *upstream, bool for_alert)
{
	int64		now = mlc_clock_ms();

	if (upstream->dbid != MyDatabaseId || !upstream->wanted)
		return NULL;
	if (upstream->fresh_at != 0)
	{
		if (now - upstream->fresh_at <= MLC_UPSTREAM_TOO_LATE)
			return NULL;
		return psprintf("Commits of the last %d s may not have deleted their keys. %s",
						(int) ((now - upstream->fresh_at) / 1000), upstream->reason);
	}
	if (upstream->streams.pause == 0)
	{
		if (for_alert && now - upstream->listed_at <= MLC_UPSTREAM_TOO_LATE)
			return NULL;
		return psprintf("Changes on the primary delete no keys yet. %s", upstream->reason);
	}
	return psprintf("Changes on the primary delete no keys until mlcache reconnects and purges the rules. It does so at least %d s after its last connection. %s",
					upstream->streams.pause / 1000, upstream->reason);
}
