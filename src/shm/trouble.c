/*-------------------------------------------------------------------------
 *
 * shm/trouble.c
 *	  The table of reported problems in shared memory.
 *
 * Each kind has a shelf, which takes memory only once it is used, so a flood
 * of one kind cannot push out another.  One database may take only a part of a
 * shelf.  When there is no room, the problem reported longest ago gives way.
 *
 * Locks: one, which is a leaf and is held for every write.  The atomic fields
 * may be read without it.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/area.h"
#include "base/strings.h"
#include "common/hashfn.h"
#include "mb/pg_wchar.h"
#include "miscadmin.h"
#include "shm/trouble.h"
#include "utils/timestamp.h"

#define PLACES 32				/* on a shelf */
#define PLACES_OF_DATABASE 8

typedef struct TroubleTable
{
	LWLock	   *lock;
	pg_atomic_uint32 used[MLC_FINDING_KINDS];	/* places of each shelf */
	MlcTrouble	shelves[MLC_FINDING_KINDS][PLACES];
} TroubleTable;

static TroubleTable *table = NULL;

static void
attach(void *memory, bool found, LWLockPadded *locks)
{
	table = memory;
	table->lock = &locks->lock;
	for (int kind = 0; kind < MLC_FINDING_KINDS && !found; kind++)
		pg_atomic_init_u32(&table->used[kind], 0);
}

static const MlcArea area = {
	.name = "mlcache trouble",
	.on_demand = sizeof(TroubleTable),
	.tranche = "mlcache_trouble",
	.attach = attach
};

void
mlc_trouble_init(void)
{
	mlc_area_want(&area);
}

static uint64
identity_of(const char *subject)
{
	return hash_bytes_extended((const unsigned char *) subject, strlen(subject), 0);
}

static void
vacate(MlcFindingKind kind, MlcTrouble *place)
{
	if (place->count > 0)
		pg_atomic_fetch_sub_u32(&table->used[kind], 1);
	place->count = 0;
	place->last_at = 0;
}

static void
expire(MlcFindingKind kind, TimestampTz now)
{
	for (int i = 0; i < PLACES && mlc_findings[kind].lifetime > 0; i++)
		if (now - table->shelves[kind][i].last_at > mlc_findings[kind].lifetime * USECS_PER_SEC)
			vacate(kind, &table->shelves[kind][i]);
}

/* Returns the place that holds the problem, or else one made free for it. */
static MlcTrouble *
place_for(MlcFindingKind kind, Oid dbid, uint64 identity)
{
	MlcTrouble *oldest = &table->shelves[kind][0];
	MlcTrouble *oldest_own = NULL;
	int			nown = 0;

	for (int i = 0; i < PLACES; i++)
	{
		MlcTrouble *place = &table->shelves[kind][i];

		if (place->last_at < oldest->last_at)
			oldest = place;
		if (place->count == 0 || place->dbid != dbid)
			continue;
		if (place->identity == identity)
			return place;
		if (nown++ == 0 || place->last_at < oldest_own->last_at)
			oldest_own = place;
	}
	if (nown >= PLACES_OF_DATABASE || (nown > 0 && oldest->count > 0))
		oldest = oldest_own;
	vacate(kind, oldest);
	return oldest;
}

bool
mlc_trouble_report(Oid dbid, MlcFindingKind kind, const char *subject,
				   const char *detail, const char *advice)
{
	TimestampTz now = GetCurrentTimestamp();
	uint64		identity = identity_of(subject);
	MlcTrouble *place;
	bool		is_new;

	if (table == NULL)
		return true;
	LWLockAcquire(table->lock, LW_EXCLUSIVE);
	expire(kind, now);
	place = place_for(kind, dbid, identity);
	is_new = place->count++ == 0;
	if (is_new)
	{
		pg_atomic_fetch_add_u32(&table->used[kind], 1);
		place->dbid = dbid;
		place->kind = kind;
		place->identity = identity;
		place->first_at = now;
		mlc_strings_copy_clipped(place->subject, subject, sizeof(place->subject));
	}
	place->last_at = now;
	mlc_strings_copy_clipped(place->detail, detail, sizeof(place->detail));
	mlc_strings_copy_clipped(place->advice, advice, sizeof(place->advice));
	LWLockRelease(table->lock);
	return is_new;
}

void
mlc_trouble_clear(Oid dbid, MlcFindingKind kind, const char *subject)
{
	uint64		identity;

	if (!mlc_trouble_any(kind))
		return;
	identity = subject ? identity_of(subject) : 0;
	LWLockAcquire(table->lock, LW_EXCLUSIVE);
	for (int i = 0; i < PLACES; i++)
		if (table->shelves[kind][i].dbid == dbid &&
			(subject == NULL || table->shelves[kind][i].identity == identity))
			vacate(kind, &table->shelves[kind][i]);
	LWLockRelease(table->lock);
}

bool
mlc_trouble_any(MlcFindingKind kind)
{
	return table != NULL && pg_atomic_read_u32(&table->used[kind]) > 0;
}

void
mlc_trouble_forget(Oid dbid)
{
	for (int kind = 0; kind < MLC_FINDING_KINDS; kind++)
		mlc_trouble_clear(dbid, kind, NULL);
}

/* A text may come from Redis, or from a process with another encoding. */
static void
make_valid(char *text)
{
	char	   *end = text + strlen(text);

	while ((text += pg_encoding_verifymbstr(GetDatabaseEncoding(), text, end - text)) < end)
		*text = '?';
}

List *
mlc_trouble_list(void)
{
	TimestampTz now = GetCurrentTimestamp();
	List	   *troubles = NIL;

	for (int kind = 0; kind < MLC_FINDING_KINDS; kind++)
	{
		if (!mlc_trouble_any(kind))
			continue;
		LWLockAcquire(table->lock, LW_EXCLUSIVE);
		expire(kind, now);
		for (int j = 0; j < PLACES; j++)
		{
			MlcTrouble *place = &table->shelves[kind][j];
			MlcTrouble *copy;

			if (place->count == 0 ||
				(OidIsValid(place->dbid) && place->dbid != MyDatabaseId))
				continue;
			copy = palloc(sizeof(MlcTrouble));
			*copy = *place;
			make_valid(copy->subject);
			make_valid(copy->detail);
			make_valid(copy->advice);
			troubles = lappend(troubles, copy);
		}
		LWLockRelease(table->lock);
	}
	return troubles;
}
