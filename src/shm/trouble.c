/*-------------------------------------------------------------------------
 *
 * shm/trouble.c
 *	  The table of reported problems in shared memory.
 *
 * A kind gets a shelf of its own with its first report and keeps it, so a flood
 * of one kind cannot push out another.  One database may take only a part of a
 * shelf.  When there is no room, the problem reported longest ago gives way.
 *
 * Locks: one, which is a leaf and is held for every write.  The atomic fields,
 * and the kinds of the shelves that nshelves counts, may be read without it.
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

typedef struct TroubleShelf
{
	MlcTroubleKind kind;
	pg_atomic_uint32 used;		/* places */
	MlcTrouble	places[PLACES];
} TroubleShelf;

typedef struct TroubleTable
{
	LWLock	   *lock;
	pg_atomic_uint32 nshelves;
	TroubleShelf shelves[MLC_TROUBLE_KINDS];
} TroubleTable;

static TroubleTable *table = NULL;

static void
attach(void *memory, bool found, LWLockPadded *locks)
{
	table = memory;
	table->lock = &locks->lock;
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

static int
count_shelves(void)
{
	int			n = table ? pg_atomic_read_u32(&table->nshelves) : 0;

	pg_read_barrier();
	return n;
}

static TroubleShelf *
find_shelf(const MlcTroubleKind *kind)
{
	for (int i = count_shelves() - 1; i >= 0; i--)
		if (strcmp(table->shelves[i].kind.name, kind->name) == 0)
			return &table->shelves[i];
	return NULL;
}

/* Returns NULL if the code has more kinds than MLC_TROUBLE_KINDS. */
static TroubleShelf *
claim_shelf(const MlcTroubleKind *kind)
{
	TroubleShelf *shelf = find_shelf(kind);

	if (shelf || count_shelves() == MLC_TROUBLE_KINDS)
		return shelf;
	shelf = &table->shelves[count_shelves()];
	shelf->kind = *kind;
	pg_atomic_init_u32(&shelf->used, 0);
	memset(shelf->places, 0, sizeof(shelf->places));
	pg_atomic_fetch_add_u32(&table->nshelves, 1);
	return shelf;
}

static uint64
identity_of(const char *subject)
{
	return hash_bytes_extended((const unsigned char *) subject, strlen(subject), 0);
}

static void
vacate(TroubleShelf *shelf, MlcTrouble *place)
{
	if (place->count > 0)
		pg_atomic_fetch_sub_u32(&shelf->used, 1);
	place->count = 0;
	place->last_at = 0;
}

static void
expire(TroubleShelf *shelf, TimestampTz now)
{
	for (int i = 0; i < PLACES && shelf->kind.lifetime > 0; i++)
		if (now - shelf->places[i].last_at > shelf->kind.lifetime * USECS_PER_SEC)
			vacate(shelf, &shelf->places[i]);
}

/* Returns the place that holds the problem, or else one made free for it. */
static MlcTrouble *
place_for(TroubleShelf *shelf, Oid dbid, uint64 identity)
{
	MlcTrouble *oldest = &shelf->places[0];
	MlcTrouble *oldest_own = NULL;
	int			nown = 0;

	for (int i = 0; i < PLACES; i++)
	{
		MlcTrouble *place = &shelf->places[i];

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
	vacate(shelf, oldest);
	return oldest;
}

bool
mlc_trouble_report(Oid dbid, const MlcTroubleKind *kind, const char *subject,
				   const char *detail, const char *advice)
{
	TimestampTz now = GetCurrentTimestamp();
	uint64		identity = identity_of(subject);
	TroubleShelf *shelf;
	bool		is_new = true;

	if (table == NULL)
		return true;
	LWLockAcquire(table->lock, LW_EXCLUSIVE);
	shelf = claim_shelf(kind);
	Assert(shelf != NULL);
	if (shelf)
	{
		MlcTrouble *place;

		expire(shelf, now);
		place = place_for(shelf, dbid, identity);
		is_new = place->count++ == 0;
		if (is_new)
		{
			pg_atomic_fetch_add_u32(&shelf->used, 1);
			place->dbid = dbid;
			place->kind = shelf - table->shelves;
			place->identity = identity;
			place->first_at = now;
			mlc_strings_copy_clipped(place->subject, subject, sizeof(place->subject));
		}
		place->last_at = now;
		mlc_strings_copy_clipped(place->detail, detail, sizeof(place->detail));
		mlc_strings_copy_clipped(place->advice, advice, sizeof(place->advice));
	}
	LWLockRelease(table->lock);
	return is_new;
}

void
mlc_trouble_clear(Oid dbid, const MlcTroubleKind *kind, const char *subject)
{
	TroubleShelf *shelf = find_shelf(kind);
	uint64		identity;

	if (shelf == NULL || pg_atomic_read_u32(&shelf->used) == 0)
		return;
	identity = subject ? identity_of(subject) : 0;
	LWLockAcquire(table->lock, LW_EXCLUSIVE);
	for (int i = 0; i < PLACES; i++)
		if (shelf->places[i].dbid == dbid &&
			(subject == NULL || shelf->places[i].identity == identity))
			vacate(shelf, &shelf->places[i]);
	LWLockRelease(table->lock);
}

bool
mlc_trouble_any(const MlcTroubleKind *kind)
{
	TroubleShelf *shelf = find_shelf(kind);

	return shelf != NULL && pg_atomic_read_u32(&shelf->used) > 0;
}

void
mlc_trouble_forget(Oid dbid)
{
	for (int i = 0; i < count_shelves(); i++)
		mlc_trouble_clear(dbid, &table->shelves[i].kind, NULL);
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

	for (int i = 0; i < count_shelves(); i++)
	{
		TroubleShelf *shelf = &table->shelves[i];

		LWLockAcquire(table->lock, LW_EXCLUSIVE);
		expire(shelf, now);
		for (int j = 0; j < PLACES; j++)
		{
			MlcTrouble *place = &shelf->places[j];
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

const MlcTroubleKind *
mlc_trouble_kind(int number)
{
	Assert(number >= 0 && number < count_shelves());
	return &table->shelves[number].kind;
}
