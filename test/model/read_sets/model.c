/*
 * read_sets/model.c
 *	  The late registration of tags: every interleaving of loads, commits, the
 *	  relay and failures.
 *
 * One table has two rows, and each row has a tag.  A load of the inner key reads
 * either row.  A load of the outer key takes a hit of the inner one.  Commits are
 * numbered by their place in WAL, from 1.  The law: Redis holds no entry that is
 * stale for a commit which it calls applied.
 *
 * Each scenario is explored intact, and each rule is left out in one of them.
 * Prints TAP.  With the argument "long", larger scenarios are explored too.
 */
#include <assert.h>
#include <stdio.h>
#include <string.h>

#include "../model.h"

#define MAX_WAL 6
#define BIT(n) (1 << (n))

enum
{
	INNER, OUTER, KEYS
};

enum
{
	TAG_A, TAG_B, TAGS
};

/* A record of WAL is a mask of tags, or one of these messages. */
#define PURGE BIT(TAGS)
#define EVICT BIT(TAGS + 1)

/* The outer key carries this, and the inner key's removal names it. */
#define TAG_OF_INNER BIT(TAGS + 2)

typedef enum Failure
{
	RELAY_DIES = BIT(0),
	OTHER_REWINDS = BIT(1),		/* for a destination that is further behind */
	REDIS_FALLS_BACK = BIT(2),
	POSTGRES_RESTARTS = BIT(3),
	RING_WRAPS = BIT(4),
	LOG_WRAPS = BIT(5),
	DIRECTORY_FILLS = BIT(6),
	LEASE_EXPIRES = BIT(7),
	DDL_PURGES = BIT(8),
	OTHER_TAKES_ROOM = BIT(9),	/* another database drops our entries */
	ANY_FAILURE = BIT(10) - 1
} Failure;

typedef struct Setting
{
	const char *name;
	int			commits;
	int			readers;
	int			loads;
	int			rows;
	bool		nested;			/* the second reader loads the outer key */
	int			failures;
	int			kinds;			/* of Failure */
	bool		is_long;
} Setting;

enum
{
	PLAIN, TWO_READERS, REDECODE, FALLBACK, RESTART, NESTED
};

static const Setting settings[] = {
	[PLAIN] = {"one reader", 2, 1, 2, 2, false, 1, RING_WRAPS | DIRECTORY_FILLS | DDL_PURGES | OTHER_TAKES_ROOM},
	[TWO_READERS] = {"two readers", 1, 2, 2, 2, false, 1, LEASE_EXPIRES},
	[REDECODE] = {"decoding again", 2, 1, 2, 1, false, 2, RELAY_DIES | OTHER_REWINDS},
	[FALLBACK] = {"Redis falls back", 1, 1, 1, 1, false, 2,
	REDIS_FALLS_BACK | LOG_WRAPS | DIRECTORY_FILLS},
	[RESTART] = {"PostgreSQL restarts", 1, 1, 1, 1, false, 2,
	POSTGRES_RESTARTS | RELAY_DIES | REDIS_FALLS_BACK},
	[NESTED] = {"a load inside a load", 1, 2, 3, 1, true, 1, RELAY_DIES | LOG_WRAPS | DIRECTORY_FILLS},
	{"any two failures", 1, 1, 2, 1, false, 2, ANY_FAILURE, true},
	{"two commits, any failure", 2, 1, 2, 2, false, 1, ANY_FAILURE, true},
	{"two readers, any failure", 1, 2, 3, 2, false, 1, ANY_FAILURE, true},
	{"three loads, one inside another", 1, 2, 3, 1, true, 1, ANY_FAILURE, true},
	{"a load inside a load, any two failures", 1, 2, 2, 1, true, 2, ANY_FAILURE, true},
	{NULL}
};

typedef enum Rule
{
	INTACT, LEASE_FIRST, SINCE_FIRST, REFUSAL, SINCE_VISIBLE, TABLE_POSITION, TAGS_ADD_UP,
	EVICTION_REMOVES, EVICTION_COMMITS, REMOVAL_LOG, NAMED_ONCE, LAST_NAMED_ONCE, MARK_WAITS, SHORT_LOG_PURGES,
	LOSS_PURGES, PURGE_HOLDS, HOLD_AGAIN, DROP_HOLDS, KEY_TAG, INNER_LOG, RULES
} Rule;

static const struct
{
	const char *without;
	int			setting;
}			rules[RULES] = {
	[LEASE_FIRST] = {"without the lease before the registration", PLAIN},
	[SINCE_FIRST] = {"without noting since before the snapshot", PLAIN},
	[REFUSAL] = {"without refusing tags that were named meanwhile", PLAIN},
	[SINCE_VISIBLE] = {"with a since that is past commits which are not visible", PLAIN},
	[TABLE_POSITION] = {"without the table's position when the ring has wrapped", PLAIN},
	[TAGS_ADD_UP] = {"with a registration that replaces the tags of another", TWO_READERS},
	[EVICTION_REMOVES] = {"without removing what is evicted", PLAIN},
	[EVICTION_COMMITS] = {"without a commit of its own for an eviction", FALLBACK},
	[REMOVAL_LOG] = {"without the log of removals", REDECODE},
	[NAMED_ONCE] = {"with commits that name their tags again when they are decoded again", REDECODE},
	[LAST_NAMED_ONCE] = {"with the last commit naming its tags again", REDECODE},
	[MARK_WAITS] = {"with a since that moves before all that was named is decoded again", REDECODE},
	[SHORT_LOG_PURGES] = {"without a purge when the log is too short", FALLBACK},
	[LOSS_PURGES] = {"without a purge when the directory is lost", RESTART},
	[PURGE_HOLDS] = {"without holding applied back until the purge", RESTART},
	[HOLD_AGAIN] = {"without that hold when it is decoded again", RESTART},
	[DROP_HOLDS] = {"without that hold when another database has taken the room", PLAIN},
	[KEY_TAG] = {"without removing the outer key with the inner one", NESTED},
	[INNER_LOG] = {"without looking for the inner key in the log", NESTED},
};

/* A result.  Every commit that makes it stale sets its bit in missed. */
typedef struct Value
{
	uint8_t		rows;
	uint8_t		missed;
} Value;

typedef struct Copy
{
	uint8_t		lease;			/* 1 + the reader that holds it */
	Value		value;			/* no rows: no entry */
} Copy;

typedef struct Server
{
	uint8_t		applied;
	Copy		copies[KEYS];
} Server;

typedef enum Phase
{
	LOAD_IDLE, LOAD_LEASED, LOAD_BEGUN, LOAD_READ, LOAD_REGISTERED
} Phase;

typedef struct Load
{
	uint8_t		phase;
	uint8_t		since;			/* for the outer key, what its hit called
								 * applied */
	Value		value;
} Load;

/* Shared memory.  Positions count the commits that have named tags. */
typedef struct Directory
{
	uint8_t		tags[KEYS];
	uint8_t		head;			/* of the ring */
	uint8_t		named_at[TAGS]; /* 0: not in the ring */
	uint8_t		table_at;		/* the last position that has left the ring */
	uint8_t		visible;		/* positions up to here are visible */
	uint8_t		named;			/* the last commit that has named its tags */
	uint8_t		log[MAX_WAL + 1];	/* the keys that each commit has removed */
	uint8_t		floor;			/* the log is complete after this commit */
	uint8_t		purged;			/* the last commit that purges */
	uint8_t		lost;			/* Redis may hold entries that are not here */
} Directory;

/* Events by their versions, 0 for none.  A later event of a key replaces an earlier one. */
typedef struct Events
{
	uint8_t		removals[KEYS];
	uint8_t		purge;
} Events;

typedef struct Process
{
	uint8_t		decoded;
	Events		batch;
	uint8_t		in_flight;
	Events		flight;
	uint8_t		flight_end;
	uint8_t		hold_until;		/* the purge that applied waits for */
} Process;

typedef struct World
{
	uint8_t		wal[MAX_WAL + 1];
	uint8_t		end;
	uint8_t		invisible;		/* a bit for each commit */
	Server		redis;
	Server		dump;
	uint8_t		goal;			/* Redis is armed when this is applied */
	Directory	directory;
	Process		relay;
	Load		loads[2];
	uint8_t		ncommits;
	uint8_t		nloads;
	uint8_t		nfailures;
} World;

static const Setting *setting;
static Rule left_out;
static bool came_to_rest;		/* with an entry, after all that can happen */

static bool
has(Rule rule)
{
	return rule != left_out;
}

static bool
is_armed(const World *w)
{
	return w->redis.applied >= w->goal;
}

/* ---- writers ---- */

static void
outdate(Value *value, const World *w)
{
	if (value->rows & w->wal[w->end])
		value->missed |= BIT(w->end);
}

static void
append(World *w, int record)
{
	assert(w->end < MAX_WAL);
	w->wal[++w->end] = record;
	for (int i = 0; i < KEYS; i++)
	{
		outdate(&w->redis.copies[i].value, w);
		outdate(&w->dump.copies[i].value, w);
		outdate(&w->loads[i].value, w);
	}
}

static void
writer_commits(World *w, int row)
{
	if (w->ncommits == setting->commits || row >= setting->rows)
		return;
	w->ncommits++;
	append(w, BIT(row));
	w->invisible |= BIT(w->end);
}

/* The oldest or the newest of those that are not. */
static void
commit_shows(World *w, int newest)
{
	for (int i = 1; i <= w->end; i++)
	{
		int			commit = newest ? w->end + 1 - i : i;

		if (w->invisible & BIT(commit))
		{
			w->invisible &= ~BIT(commit);
			return;
		}
	}
}

/* ---- readers ---- */

static int
key_of(int reader)
{
	return setting->nested && reader == 1 ? OUTER : INNER;
}

static bool
take_lease(World *w, int reader)
{
	Copy	   *copy = &w->redis.copies[key_of(reader)];

	if (!is_armed(w) || copy->lease || copy->value.rows)
		return false;
	copy->lease = 1 + reader;

	/* Each lease has a token of its own. */
	if (w->dump.copies[key_of(reader)].lease == 1 + reader)
		w->dump.copies[key_of(reader)].lease = 0;
	return true;
}

static void
reader_leases(World *w, int reader)
{
	if (reader >= setting->readers || w->loads[reader].phase != LOAD_IDLE ||
		w->nloads == setting->loads || (has(LEASE_FIRST) && !take_lease(w, reader)))
		return;
	w->nloads++;
	w->loads[reader].phase = LOAD_LEASED;
}

static int
since(const Directory *directory)
{
	return has(SINCE_VISIBLE) ? directory->visible : directory->head;
}

static void
reader_begins(World *w, int reader)
{
	if (w->loads[reader].phase == LOAD_LEASED)
		w->loads[reader] = (Load) {LOAD_BEGUN, since(&w->directory), {0}};
}

static void
read_row(World *w, int reader, int row)
{
	Load	   *load = &w->loads[reader];

	if (load->phase != LOAD_BEGUN || key_of(reader) != INNER || row >= setting->rows)
		return;
	load->phase = LOAD_READ;
	load->value.rows = BIT(row);
	for (int commit = 1; commit <= w->end; commit++)
		if (w->wal[commit] & (BIT(row) | PURGE))
			load->value.missed |= w->invisible & BIT(commit);
}

static void
reader_reads_a(World *w, int reader)
{
	read_row(w, reader, TAG_A);
}

static void
reader_reads_b(World *w, int reader)
{
	read_row(w, reader, TAG_B);
}

static void
reader_hits(World *w, int reader)
{
	Load	   *load = &w->loads[reader];

	if (load->phase != LOAD_BEGUN || key_of(reader) != OUTER || !is_armed(w) ||
		!w->redis.copies[INNER].value.rows)
		return;
	load->phase = LOAD_READ;
	load->value = w->redis.copies[INNER].value;
	load->since = w->redis.applied;
}

static bool
was_named(const Directory *directory, int tags, int after)
{
	for (int tag = 0; tag < TAGS; tag++)
		if (tags & BIT(tag) && directory->named_at[tag] > after)
			return true;
	return has(TABLE_POSITION) && directory->table_at > after;
}

/* May a commit after this one have removed the inner key? */
static bool
lost_inner(const Directory *directory, int applied)
{
	for (int commit = applied + 1; commit <= MAX_WAL && has(INNER_LOG); commit++)
		if (directory->log[commit] & BIT(INNER) || commit <= directory->floor)
			return true;
	return directory->purged > applied || !directory->tags[INNER];
}

/* The load is over.  Its lease goes too, as it would expire. */
static void
end_load(World *w, int reader)
{
	Copy	   *copy = &w->redis.copies[key_of(reader)];

	if (copy->lease == 1 + reader)
		copy->lease = 0;
	w->loads[reader] = (Load) {0};
}

static void
reader_registers(World *w, int reader)
{
	Directory  *directory = &w->directory;
	Load	   *load = &w->loads[reader];
	int			key = key_of(reader);
	int			tags = load->value.rows;

	if (load->phase != LOAD_READ)
		return;
	if (key == OUTER ? lost_inner(directory, load->since) :
		has(REFUSAL) && was_named(directory, tags, has(SINCE_FIRST) ? load->since : since(directory)))
	{
		end_load(w, reader);
		return;
	}
	if (key == OUTER)
		tags = TAG_OF_INNER;
	directory->tags[key] = tags | (has(TAGS_ADD_UP) ? directory->tags[key] : 0);
	load->phase = LOAD_REGISTERED;
	load->since = 0;
}

static void
reader_fills(World *w, int reader)
{
	Copy	   *copy = &w->redis.copies[key_of(reader)];

	if (w->loads[reader].phase != LOAD_REGISTERED)
		return;
	if (!has(LEASE_FIRST))
		(void) take_lease(w, reader);
	if (is_armed(w) && copy->lease == 1 + reader)
		copy->value = w->loads[reader].value;
	end_load(w, reader);
}

/* ---- the relay ---- */

/* Takes the keys and what depends on them out of the directory, and logs that. */
static void
unregister(Directory *directory, int keys, int commit)
{
	if (keys & BIT(INNER) && has(KEY_TAG) && directory->tags[OUTER])
		keys |= BIT(OUTER);
	for (int key = 0; key < KEYS; key++)
		if (keys & BIT(key))
			directory->tags[key] = 0;
	directory->log[commit] |= keys;
}

static void
name_tags(Directory *directory, int record, int commit)
{
	int			keys = 0;

	directory->head++;
	for (int tag = 0; tag < TAGS; tag++)
		if (record & BIT(tag))
			directory->named_at[tag] = directory->head;
	for (int key = 0; key < KEYS; key++)
		if (directory->tags[key] & record || (directory->tags[key] && record == EVICT))
			keys |= BIT(key);
	if (record == PURGE && commit > directory->purged)
		directory->purged = commit;
	if (record == PURGE || (record == EVICT && !has(EVICTION_REMOVES)))
		memset(directory->tags, 0, sizeof(directory->tags));
	else
		unregister(directory, keys, commit);
}

static void
queue_logged(World *w, int commit)
{
	for (int key = 0; key < KEYS; key++)
		if (w->directory.log[commit] & BIT(key))
			w->relay.batch.removals[key] = commit;
	if (!has(REMOVAL_LOG))
		w->directory.log[commit] = 0;
}

static void
commit_purge(World *w)
{
	append(w, PURGE);
	w->directory.purged = w->end;
	w->directory.lost = false;
}

static void
relay_decodes(World *w, int i)
{
	int			commit = w->relay.decoded + 1;

	if (commit > w->end)
		return;
	w->relay.decoded = commit;
	if (commit > w->directory.named || !has(NAMED_ONCE) ||
		(commit == w->directory.named && !has(LAST_NAMED_ONCE)))
		name_tags(&w->directory, w->wal[commit], commit);
	if (commit > w->directory.named)
		w->directory.named = commit;
	queue_logged(w, commit);
	if (w->wal[commit] == PURGE)
		w->relay.batch = (Events) {.purge = commit};
}

/* It has waited until what it has decoded is visible. */
static void
relay_sends(World *w, int i)
{
	Process    *relay = &w->relay;
	bool		caught_up = relay->decoded >= w->directory.named || !has(MARK_WAITS);

	if (relay->in_flight || w->invisible & (BIT(relay->decoded + 1) - 1))
		return;
	if (caught_up)
		w->directory.visible = w->directory.head;
	if (w->directory.lost && has(LOSS_PURGES))
	{
		commit_purge(w);
		if (has(DROP_HOLDS))
			relay->hold_until = w->end;
	}
	if (relay->decoded >= relay->hold_until)
		relay->hold_until = 0;
	relay->in_flight = true;
	relay->flight = relay->batch;
	relay->batch = (Events) {0};
	relay->flight_end = relay->hold_until && has(PURGE_HOLDS) ? 0 : relay->decoded;
}

/* A destination skips the events that it has applied. */
static void
removal_arrives(World *w, int key)
{
	Events	   *flight = &w->relay.flight;

	if (flight->purge)
	{
		if (flight->purge > w->redis.applied)
			memset(w->redis.copies, 0, sizeof(w->redis.copies));
		flight->purge = 0;
		return;
	}
	if (flight->removals[key] > w->redis.applied)
		w->redis.copies[key] = (Copy) {0};
	flight->removals[key] = 0;
}

static void
flight_lands(World *w, int i)
{
	static const Events none;
	Process    *relay = &w->relay;

	if (!relay->in_flight || memcmp(&relay->flight, &none, sizeof(none)) != 0)
		return;
	if (relay->flight_end > w->redis.applied)
		w->redis.applied = relay->flight_end;
	if (is_armed(w))
		w->goal = 0;
	relay->in_flight = relay->flight_end = 0;
}

/* Batch and flight are lost, and decoding starts after this commit. */
static void
rewind_to(World *w, int start)
{
	Directory  *directory = &w->directory;
	bool		purges = (directory->lost && has(LOSS_PURGES)) ||
	(directory->floor > start && directory->floor > directory->purged && has(SHORT_LOG_PURGES));

	memset(directory->log, 0, directory->floor + 1);
	if (purges)
		commit_purge(w);
	w->relay = (Process) {.decoded = start};
	if (purges || has(HOLD_AGAIN))
		w->relay.hold_until = directory->purged;
}

/* ---- failures ---- */

static bool
may_fail(const World *w, Failure kind)
{
	return setting->kinds & kind && w->nfailures < setting->failures;
}

static bool
fails(World *w, Failure kind)
{
	if (!may_fail(w, kind))
		return false;
	if (++w->nfailures == setting->failures && kind != REDIS_FALLS_BACK)
		w->dump = (Server) {0};
	return true;
}

static void
relay_dies(World *w, int i)
{
	if (fails(w, RELAY_DIES))
		rewind_to(w, w->redis.applied);
}

static void
other_rewinds(World *w, int far)
{
	if (w->redis.applied > 0 && fails(w, OTHER_REWINDS))
		rewind_to(w, far ? 0 : w->redis.applied - 1);
}

static void
redis_dumps(World *w, int i)
{
	if (may_fail(w, REDIS_FALLS_BACK))
		w->dump = w->redis;
}

static void
redis_falls_back(World *w, int i)
{
	if (!fails(w, REDIS_FALLS_BACK))
		return;
	w->redis = w->dump;
	if (w->nfailures == setting->failures)
		w->dump = (Server) {0};
	w->goal = w->end;
	rewind_to(w, w->redis.applied);
}

/* A program outside keeps its lease, and may still fill what it has registered. */
static void
postgres_restarts(World *w, int i)
{
	if (!fails(w, POSTGRES_RESTARTS))
		return;
	w->invisible = 0;
	w->directory = (Directory) {.lost = true};
	for (Load *load = w->loads; load < w->loads + 2; load++)
		if (load->phase == LOAD_BEGUN || load->phase == LOAD_READ)
			*load = (Load) {.phase = LOAD_LEASED};
	rewind_to(w, w->redis.applied);
}

static void
ring_wraps(World *w, int i)
{
	if (w->directory.head == 0 || !fails(w, RING_WRAPS))
		return;
	w->directory.table_at = w->directory.head;
	memset(w->directory.named_at, 0, sizeof(w->directory.named_at));
}

static void
log_wraps(World *w, int i)
{
	Directory  *directory = &w->directory;

	if (directory->named <= directory->floor || !fails(w, LOG_WRAPS))
		return;

	/* The relay keeps its own copy until it decodes again. */
	directory->floor = directory->named;
}

static void
directory_fills(World *w, int i)
{
	if (!w->directory.tags[INNER] || !fails(w, DIRECTORY_FILLS))
		return;
	if (has(EVICTION_COMMITS))
	{
		append(w, EVICT);
		return;
	}

	/*
	 * The removal is sent, but a Redis that falls back has applied its
	 * version.
	 */
	unregister(&w->directory, BIT(INNER), w->relay.decoded);
	w->redis.copies[INNER] = (Copy) {0};
}

static void
other_takes_room(World *w, int i)
{
	if (!w->directory.tags[INNER] || !fails(w, OTHER_TAKES_ROOM))
		return;
	memset(w->directory.tags, 0, sizeof(w->directory.tags));
	w->directory.lost = true;
}

static void
lease_expires(World *w, int key)
{
	if (w->redis.copies[key].lease && fails(w, LEASE_EXPIRES))
		w->redis.copies[key].lease = 0;
}

/* A function is replaced, so every result is stale. */
static void
ddl_purges(World *w, int i)
{
	if (!fails(w, DDL_PURGES))
		return;
	append(w, BIT(TAG_A) | BIT(TAG_B));
	w->wal[w->end] = PURGE;
	w->invisible |= BIT(w->end);
}

/* ---- the search ---- */

static bool
visit(const void *world)
{
	static void (*const moves[]) (World *, int) = {
		writer_commits, commit_shows, reader_leases, reader_begins, reader_reads_a,
		reader_reads_b, reader_hits, reader_registers, reader_fills, relay_decodes, relay_sends,
		removal_arrives, flight_lands, relay_dies, other_rewinds, redis_dumps, redis_falls_back,
		postgres_restarts, ring_wraps, log_wraps, directory_fills, other_takes_room, lease_expires,
		ddl_purges, NULL
	};
	const		World *w = world;
	const		Value *last = &w->redis.copies[setting->nested ? OUTER : INNER].value;

	for (int i = 0; moves[i / 2]; i++)
	{
		World		next = *w;

		moves[i / 2] (&next, i % 2);
		if (memcmp(&next, w, sizeof(next)) != 0)
			small_reach(&next);
	}
	came_to_rest |= last->rows && w->redis.applied == w->end &&
		w->ncommits == setting->commits && w->nfailures == setting->failures;
	for (int key = 0; key < KEYS; key++)
		if (w->redis.copies[key].value.missed & (BIT(w->redis.applied + 1) - 1))
			return false;
	return true;
}

static bool
explore(int number, const char *variant)
{
	World		first = {0};

	came_to_rest = false;
	return small_check(number, setting->name, variant, left_out == INTACT, &first, sizeof(first),
					   visit);
}

int
main(int argc, char **argv)
{
	bool		is_long = argc > 1 && strcmp(argv[1], "long") == 0;
	int			tests = 0;
	int			failed = 0;

	for (setting = settings; setting->name && (is_long || !setting->is_long); setting++)
	{
		failed += !explore(++tests, "intact");
		failed += !came_to_rest;
		printf("%sok %d - %s: an entry is cached in the end\n", came_to_rest ? "" : "not ", ++tests,
			   setting->name);
	}
	for (left_out = INTACT + 1; left_out < RULES; left_out++)
	{
		setting = &settings[rules[left_out].setting];
		failed += !explore(++tests, rules[left_out].without);
	}
	printf("1..%d\n", tests);
	return failed != 0;
}
