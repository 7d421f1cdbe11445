/*-------------------------------------------------------------------------
 *
 * base/recent.c
 *	  The keys that have changed recently, and when each must be removed once more.
 *
 * A queue has each key once, in the order of the last changes.  Every change removes its key at
 * once, so only the last one needs a late removal, and a key that is written often costs none.
 *
 * One cursor moves forward, mlcache.delete_late_after behind the present.  The keys that it has
 * passed stay while an older transaction runs.  When a long transaction has ended, a second cursor
 * moves from the newest key back to that transaction's beginning.  So a session that stays in a
 * transaction for days delays the keys of no other transaction.
 *
 * A queue is only in memory, and makes nobody wait.  Above mlcache.relay_work_mem its oldest keys
 * fall due early and are forgotten, and mlc_recent_take() says so.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/clock.h"
#include "base/delays.h"
#include "base/guc.h"
#include "base/recent.h"
#include "common/hashfn.h"
#include "lib/ilist.h"
#include "lib/stringinfo.h"
#include "utils/memutils.h"

#define NEVER PG_INT64_MAX
#define SLACK (16 * 1024 * 1024)	/* bytes that may come between two takes */

typedef struct RecentKey
{
	dlist_node	node;
	int64		changed_at;
	int			len;
	uint8		occasions;		/* that are still to come */
	char		text[FLEXIBLE_ARRAY_MEMBER];
} RecentKey;

typedef struct RecentCell
{
	RecentKey  *key;
	uint32		hash;
	char		status;
} RecentCell;

#define SH_PREFIX recenttable
#define SH_ELEMENT_TYPE RecentCell
#define SH_KEY_TYPE RecentKey *
#define SH_KEY key
#define SH_HASH_KEY(table, key) hash_bytes((const unsigned char *) (key)->text, (key)->len)
#define SH_EQUAL(table, a, b) ((a)->len == (b)->len && memcmp((a)->text, (b)->text, (a)->len) == 0)
#define SH_STORE_HASH
#define SH_GET_HASH(table, cell) (cell)->hash
#define SH_SCOPE static inline
#define SH_DEFINE
#define SH_DECLARE
#include "lib/simplehash.h"

struct MlcRecent
{
	dlist_node	node;			/* among all queues */
	MemoryContext context;
	MemoryContextCallback on_delete;
	recenttable_hash *table;
	dlist_head	order;			/* oldest first */
	Size		bytes;
	RecentKey  *next_late;		/* the first cursor; NULL: at the end */
	RecentKey  *next_repeated;	/* the second cursor; NULL: not under way */
	int64		repeated_since; /* where that one stops */
	int64		owed_since;		/* the same for its next walk, or NEVER */
	int64		owed_at;		/* when these walks fell due */
	int64		forgotten_until;	/* keys of changes until then may be
									 * missing */
	MlcRecentDue untold;		/* what has happened since the last take */
};

static dlist_head queues = DLIST_STATIC_INIT(queues);
static int64 keep_since = MLC_RECENT_BEFORE_START;

static void
unregister(void *arg)
{
	dlist_delete(&((MlcRecent *) arg)->node);
}

MlcRecent *
mlc_recent_create(MemoryContext context)
{
	MlcRecent  *recent = MemoryContextAllocZero(context, sizeof(MlcRecent));

	recent->context = AllocSetContextCreate(context, "mlcache recent keys", ALLOCSET_DEFAULT_SIZES);
	recent->table = recenttable_create(recent->context, 64, NULL);
	recent->owed_since = NEVER;
	recent->forgotten_until = MLC_RECENT_BEFORE_START;
	recent->on_delete.func = unregister;
	recent->on_delete.arg = recent;
	dlist_init(&recent->order);
	dlist_push_tail(&queues, &recent->node);
	MemoryContextRegisterResetCallback(context, &recent->on_delete);
	return recent;
}

/* ---- the order ---- */

/* The key of a node, or NULL for the list's own head. */
static RecentKey *
key_at(const MlcRecent *recent, dlist_node *node)
{
	return node == &recent->order.head ? NULL : dlist_container(RecentKey, node, node);
}

static RecentKey *
oldest(const MlcRecent *recent)
{
	return key_at(recent, recent->order.head.next);
}

static RecentKey *
newest(const MlcRecent *recent)
{
	return key_at(recent, recent->order.head.prev);
}

/* The table is about half full. */
static Size
size_of(RecentKey *key)
{
	return GetMemoryChunkSpace(key) + 2 * sizeof(RecentCell);
}

static Size
limit(void)
{
	return (Size) mlc_relay_work_mem * 1024;
}

/* Frees a key, and leaves its cell to the caller. */
static void
take_out(MlcRecent *recent, RecentKey *key)
{
	if (recent->next_late == key)
		recent->next_late = key_at(recent, key->node.next);
	if (recent->next_repeated == key)
		recent->next_repeated = key_at(recent, key->node.prev);
	dlist_delete(&key->node);
	recent->bytes -= size_of(key);
	pfree(key);
}

/* The earliest change that a transaction which has ended is still owed, or NEVER. */
static int64
first_owed(const MlcRecent *recent)
{
	return Min(recent->owed_since, recent->next_repeated ? recent->repeated_since : NEVER);
}

static bool
is_awaiting(const MlcRecent *recent, const RecentKey *key)
{
	if (!(key->occasions & MLC_RECENT_AWAITS) || !mlc_delays_await_readers())
		return false;
	return key->changed_at >= Min(keep_since, first_owed(recent));
}

static bool
is_owed_late(const RecentKey *key)
{
	return (key->occasions & MLC_RECENT_LATE) && mlc_delete_late_after > 0;
}

static void
forget(MlcRecent *recent, RecentKey *key)
{
	recent->untold.is_early |= is_owed_late(key);
	if (is_awaiting(recent, key))
	{
		recent->forgotten_until = key->changed_at;
		recent->untold.is_incomplete |= key->changed_at >= first_owed(recent);
	}
	(void) recenttable_delete(recent->table, key);
	take_out(recent, key);
}

void
mlc_recent_add(MlcRecent *recent, const char *text, int len, int occasions, int64 now)
{
	RecentKey  *key = MemoryContextAlloc(recent->context, offsetof(RecentKey, text) + len);
	RecentCell *cell;
	bool		is_known;

	key->changed_at = now;
	key->len = len;
	key->occasions = mlc_delete_late_after > 0 ? occasions : occasions & ~MLC_RECENT_LATE;
	memcpy(key->text, text, len);
	cell = recenttable_insert(recent->table, key, &is_known);
	if (is_known)
	{
		key->occasions |= cell->key->occasions;
		take_out(recent, cell->key);
		cell->key = key;
	}
	dlist_push_tail(&recent->order, &key->node);
	recent->bytes += size_of(key);
	if (recent->next_late == NULL)
		recent->next_late = key;

	/* Nobody takes keys while their cache is away. */
	while (recent->bytes > limit() + SLACK)
		forget(recent, oldest(recent));
}

/* ---- what is due ---- */

int64
mlc_recent_due_at(const MlcRecent *recent)
{
	int64		due = first_owed(recent) != NEVER ? recent->owed_at : NEVER;

	if (recent->next_late)
		due = Min(due, recent->next_late->changed_at + mlc_delete_late_after);
	if (recent->bytes > limit())
		due = Min(due, newest(recent)->changed_at);
	return due;
}

static void
hand_out(MlcRecent *recent, const RecentKey *key)
{
	StringInfo	copy = palloc0(sizeof(StringInfoData) + key->len + 1);

	copy->data = memcpy(copy + 1, key->text, key->len);
	copy->len = key->len;
	recent->untold.keys = lappend(recent->untold.keys, copy);
}

static void
forget_passed(MlcRecent *recent)
{
	while (oldest(recent) != recent->next_late && (recent->bytes > limit() || !is_awaiting(recent, oldest(recent))))
		forget(recent, oldest(recent));
}

static void
take_late(MlcRecent *recent, int64 before, int most)
{
	forget_passed(recent);
	while (recent->next_late && list_length(recent->untold.keys) < most)
	{
		RecentKey  *key = recent->next_late;
		bool		is_due = key->changed_at + mlc_delete_late_after < before;

		if (!is_due && recent->bytes <= limit())
			return;
		if (is_owed_late(key))
		{
			hand_out(recent, key);
			recent->untold.is_early |= !is_due;
		}
		key->occasions &= ~MLC_RECENT_LATE;
		recent->next_late = key_at(recent, key->node.next);
		if (key->occasions == 0)
			forget(recent, key);
		forget_passed(recent);
	}
}

/* A walk ends before the next one begins, or a series of transactions could keep it from the oldest keys. */
static void
take_repeated(MlcRecent *recent, int most)
{
	if (recent->next_repeated == NULL && recent->owed_since != NEVER)
	{
		recent->next_repeated = newest(recent);
		recent->repeated_since = recent->owed_since;
		recent->owed_since = NEVER;
	}
	while (recent->next_repeated && list_length(recent->untold.keys) < most)
	{
		RecentKey  *key = recent->next_repeated;
		bool		is_concerned = key->changed_at >= recent->repeated_since;

		if (is_concerned && (key->occasions & MLC_RECENT_AWAITS))
			hand_out(recent, key);
		recent->next_repeated = is_concerned ? key_at(recent, key->node.prev) : NULL;
	}
}

MlcRecentDue
mlc_recent_take(MlcRecent *recent, int64 before, int most)
{
	MlcRecentDue due;

	take_late(recent, before, most);
	if (recent->owed_at < before)
		take_repeated(recent, most);
	due = recent->untold;
	memset(&recent->untold, 0, sizeof(MlcRecentDue));
	return due;
}

/* ---- long transactions ---- */

void
mlc_recent_keep_since(int64 began)
{
	keep_since = began;
}

void
mlc_recent_repeat_since(int64 began)
{
	int64		now = mlc_clock_ms();
	dlist_iter	iter;

	dlist_foreach(iter, &queues)
	{
		MlcRecent  *recent = dlist_container(MlcRecent, node, iter.cur);

		if (first_owed(recent) == NEVER)
			recent->owed_at = now;
		recent->owed_since = Min(recent->owed_since, began);
		recent->untold.is_incomplete |= began <= recent->forgotten_until;
	}
}

bool
mlc_recent_any_owed_since(int64 began)
{
	dlist_iter	iter;

	dlist_foreach(iter, &queues)
	{
		const MlcRecent *recent = dlist_container(MlcRecent, node, iter.cur);

		if (first_owed(recent) != NEVER || recent->forgotten_until >= began)
			return true;
		if (newest(recent) && newest(recent)->changed_at >= began)
			return true;
	}
	return false;
}
