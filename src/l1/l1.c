/*-------------------------------------------------------------------------
 *
 * l1/l1.c
 *	  L1: what readers and audits do with it.
 *
 * Coherence is the reader's rule of Redis in small.  A reader takes a ticket
 * before it asks L2 or the row, and fills only if the ticket is still good.
 * Tickets stand in a table of the partition, one a cell: that of another key
 * makes an older one void, unless that is kept, so none can be forgotten.  Readers of
 * one key share theirs, or those who wait for a load would keep it out of L1.  What makes
 * lines and tickets void, and when, is in gate.c; how a hit goes without a
 * lock, in partition.c.
 *
 * Locks: a partition's, one at a time.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/clock.h"
#include "base/compat.h"
#include "base/fault.h"
#include "l1/l1.h"
#include "l1/partition.h"
#include "l1/store.h"
#include "port/pg_bitutils.h"
#include "storage/lwlock.h"

/*
 * The tail of a line that has tags, not aligned: the clock of its ticket, then
 * their numbers.
 */
#define MLC_L1_TAIL_LEN(ntags) \
	((ntags) == 0 ? 0 : sizeof(uint64) + (ntags) * sizeof(MlcL1Tag))

/* The worth of a line is log2 of the ns that a hit saves for each kB.  This is for a round trip to Redis. */
#define WORTH_OF_COPY 17

/* ---- tags ---- */

/* Lays out a line's tail. */
static void
make_tail(char *tail, uint64 clock, const MlcL1Tag *tags, int ntags)
{
	if (ntags == 0)
		return;
	memcpy(tail, &clock, sizeof(clock));
	memcpy(tail + sizeof(clock), tags, ntags * sizeof(MlcL1Tag));
}

/* Has none of the tags been closed since the clock was read? */
static inline bool
tags_are_good(MlcL1Database *database, const char *tail, int ntags)
{
	uint64		clock;

	if (likely(ntags == 0))
		return true;
	memcpy(&clock, tail, sizeof(clock));
	for (int i = 0; i < ntags; i++)
	{
		MlcL1Tag	tag;

		memcpy(&tag, tail + sizeof(clock) + i * sizeof(tag), sizeof(tag));
		if (pg_atomic_read_u64(mlc_l1_tag_state(database, tag)) > clock)
			return false;
	}
	return true;
}

/* Of no use to anybody.  The caller holds the partition's lock. */
static bool
is_stale(const MlcLine *line)
{
	MlcL1Database *database = &mlc_l1->databases[line->db];

	return line->epoch != pg_atomic_read_u32(&database->epoch) ||
		!tags_are_good(database, MLC_LINE_TAIL(line), line->ntags);
}

/* ---- readers ---- */

static inline bool
gives_hits(MlcL1Database *database)
{
	return likely(mlc_l1_serves(database)) || mlc_l1_is_held(database);
}

bool
mlc_l1_is_open(void)
{
	MlcRelayShared *relay;

	if (mlc_l1 == NULL || (relay = mlc_segment_my_relay()) == NULL)
		return false;
	return gives_hits(&mlc_l1->databases[mlc_l1_database(relay)]);
}

/*
 * Copies the line's value; false: it is of no use.  Beside a writer it may copy
 * anything, but nothing from elsewhere: what says where the value lies is read
 * once.  Throws for want of memory only.
 */
static bool
copy_line(MlcStore *store, const MlcLine *line, uint16 db, uint32 keylen,
		  MlcL1Hit *hit)
{
	MlcL1Database *database = &mlc_l1->databases[db];
	uint32		vallen = *(const volatile uint32 *) &line->vallen;
	uint8		ntags = *(const volatile uint8 *) &line->ntags;
	int64		expiry = *(const volatile int64 *) &line->expiry;
	const char *value = line->data + keylen;

	if (!mlc_store_holds(store, value, vallen) ||
		!mlc_store_holds(store, value + vallen, MLC_L1_TAIL_LEN(ntags)) ||
		!tags_are_good(database, value + vallen, ntags) ||
		line->epoch != pg_atomic_read_u32(&database->epoch) ||
		(expiry != 0 && mlc_clock_coarse_ms() >= expiry))
		return false;
	hit->rule = line->rule;
	hit->absent = line->absent;
	hit->lo.tli = line->lo_tli;
	hit->lo.lsn = line->lo_lsn;
	hit->value = NULL;
	if (!hit->absent)
	{
		hit->value = palloc(VARHDRSZ + vallen);
		SET_VARSIZE(hit->value, VARHDRSZ + vallen);
		memcpy(VARDATA(hit->value), value, vallen);
	}
	return true;
}

/* A look without the lock; false: nothing is known, look under the lock. */
static bool
look_unlocked(MlcPartition *partition, uint64 hash, uint16 db, const char *key,
			  uint32 keylen, MlcL1Hit *hit)
{
	MlcStore   *store = mlc_partition_store(partition);
	uint32		changes = pg_atomic_read_u32(&partition->changes);
	MlcLine    *line;
	bool		found;

	if (changes & 1)
		return false;
	pg_read_barrier();
	line = mlc_store_find(store, hash, db, key, keylen);
	if (line == NULL || line->freq < MLC_LINE_MAX_FREQ)
		return false;
	found = copy_line(store, line, db, keylen, hit);
	MLC_FAULT("l1-copied");
	pg_read_barrier();
	if (likely(pg_atomic_read_u32(&partition->changes) == changes))
		return found;
	if (found && hit->value)
		pfree(hit->value);
	return false;
}

static bool
look_locked(int number, uint64 hash, uint16 db, const char *key,
			uint32 keylen, bool is_use, MlcL1Hit *hit)
{
	LWLock	   *lock = mlc_partition_lock(number);
	MlcStore   *store = mlc_partition_store(mlc_partition_at(number));
	MlcLine    *line;
	bool		found;

	LWLockAcquire(lock, LW_SHARED);
	line = mlc_store_find(store, hash, db, key, keylen);
	found = line && copy_line(store, line, db, keylen, hit);
	if (found && is_use)
		mlc_store_touch(line);
	LWLockRelease(lock);
	return found;
}

bool
mlc_l1_get(const char *key, uint32 keylen, MlcL1Hit *hit)
{
	MlcRelayShared *relay;
	uint16		db;
	uint64		hash;
	int			number;
	bool		found;

	if (mlc_l1 == NULL || (relay = mlc_segment_my_relay()) == NULL)
		return false;
	db = mlc_l1_database(relay);
	if (!gives_hits(&mlc_l1->databases[db]))
		return false;

	hash = mlc_l1_hash(db, key, keylen);
	number = mlc_partition_number(hash);
	found = look_unlocked(mlc_partition_at(number), hash, db, key, keylen,
						  hit) ||
		look_locked(number, hash, db, key, keylen, true, hit);
	if (found)
		mlc_l1_counters()->hits++;
	else
		mlc_l1_counters()->misses++;
	return found;
}

bool
mlc_l1_peek(const char *key, uint32 keylen, MlcL1Hit *hit)
{
	MlcRelayShared *relay;
	uint16		db;
	uint64		hash;

	if (!mlc_l1_is_open())
		return false;
	relay = mlc_segment_my_relay();
	db = mlc_l1_database(relay);
	hash = mlc_l1_hash(db, key, keylen);
	return look_locked(mlc_partition_number(hash), hash, db, key, keylen, false, hit);
}

#define WALK_BUCKETS 1024		/* looked at while a lock is held */

int
mlc_l1_walk(MlcL1Cursor *cursor, int32 rule, MlcL1Copy *lines, int max)
{
	uint16		db;
	MlcStore   *store;
	LWLock	   *lock;
	int			n = 0;

	if (!mlc_l1_is_open() || cursor->partition >= mlc_l1->npartitions)
		return -1;
	db = mlc_l1_database(mlc_segment_my_relay());
	store = mlc_partition_store(mlc_partition_at(cursor->partition));
	lock = mlc_partition_lock(cursor->partition);
	LWLockAcquire(lock, LW_SHARED);
	for (int i = 0; i < WALK_BUCKETS && cursor->bucket < mlc_store_buckets(store); i++)
	{
		MlcLine    *line = NULL;
		int			before = n;

		while (n < max &&
			   (line = mlc_store_next(store, cursor->bucket, line)) != NULL)
		{
			if (line->db != db || line->rule <= 0 ||
				(rule != 0 && line->rule != rule) ||
				!copy_line(store, line, db, line->keylen, &lines[n].hit))
				continue;
			lines[n].key = pnstrdup(MLC_LINE_KEY(line), line->keylen);
			lines[n].keylen = line->keylen;
			n++;
		}
		/* a bucket that does not fit comes next time, unless it never will */
		if (n == max && before > 0)
		{
			n = before;
			break;
		}
		cursor->bucket++;
	}
	if (cursor->bucket >= mlc_store_buckets(store))
	{
		cursor->bucket = 0;
		cursor->partition++;
	}
	LWLockRelease(lock);
	return n;
}

static inline MlcStore *
store_for(uint64 hash)
{
	return mlc_partition_store(mlc_partition_at(mlc_partition_number(hash)));
}

uint64
mlc_l1_expect(const char *key, uint32 keylen)
{
	MlcRelayShared *relay;
	uint64		hash;

	if (mlc_l1 == NULL || (relay = mlc_segment_my_relay()) == NULL)
		return 0;
	hash = mlc_l1_hash(mlc_l1_database(relay), key, keylen);
	mlc_store_prefetch_bucket(store_for(hash), hash);
	return hash;
}

void
mlc_l1_expect_line(uint64 hash)
{
	if (mlc_l1 != NULL)
		mlc_store_prefetch_line(store_for(hash), hash);
}

static bool
take_ticket(const char *key, uint32 keylen, bool held, bool spares, MlcL1Ticket *ticket)
{
	MlcRelayShared *relay;
	MlcL1Database *database;
	uint16		db;
	int			number;
	MlcPartition *partition;
	uint32		bit;
	bool		has_line = false;

	ticket->token = 0;
	if (mlc_l1 == NULL || (relay = mlc_segment_my_relay()) == NULL)
		return false;
	db = mlc_l1_database(relay);
	database = &mlc_l1->databases[db];

	/* the epoch first: whoever shuts L1 takes the flag away before it */
	ticket->epoch = pg_atomic_read_u32(&database->epoch);
	ticket->clock = pg_atomic_read_u64(&database->clock);
	pg_read_barrier();
	if (held ? !mlc_l1_is_held(database) : !mlc_l1_serves(database))
		return false;

	ticket->hash = mlc_l1_hash(db, key, keylen);
	bit = ticket->hash % MLC_L1_FILTER_BITS;
	number = mlc_partition_number(ticket->hash);
	partition = mlc_partition_begin(number);
	if ((database->filter[bit / 8] & (1 << (bit % 8))) == 0 &&
		pg_atomic_read_u32(mlc_l1_closings(ticket->hash)) == 0)
	{
		MlcL1Cell  *cell = mlc_partition_ticket(partition, ticket->hash);
		MlcStore   *store = mlc_partition_store(partition);
		MlcLine    *line = mlc_store_find(store, ticket->hash, db, key, keylen);

		has_line = line != NULL;
		if (line && !spares)
			mlc_store_remove(store, line);
		if (cell->token == 0 || (cell->hash != ticket->hash && !cell->is_kept))
		{
			cell->hash = ticket->hash;
			cell->token = ++partition->last_token;
			cell->is_kept = false;
		}
		if (cell->hash == ticket->hash)
			ticket->token = cell->token;
	}
	mlc_partition_end(number);
	return has_line;
}

void
mlc_l1_begin(const char *key, uint32 keylen, MlcL1Ticket *ticket)
{
	(void) take_ticket(key, keylen, false, false, ticket);
}

bool
mlc_l1_begin_sparing(const char *key, uint32 keylen, MlcL1Ticket *ticket)
{
	return take_ticket(key, keylen, false, true, ticket);
}

void
mlc_l1_begin_held(const char *key, uint32 keylen, MlcL1Ticket *ticket)
{
	(void) take_ticket(key, keylen, true, false, ticket);
}

/* Takes the partition's lock, and returns the ticket's cell, or NULL if it is void. */
static MlcL1Cell *
lock_cell(const MlcL1Ticket *ticket)
{
	int			number = mlc_partition_number(ticket->hash);
	MlcL1Cell  *cell = mlc_partition_ticket(mlc_partition_at(number), ticket->hash);

	LWLockAcquire(mlc_partition_lock(number), LW_EXCLUSIVE);
	return cell->hash == ticket->hash && cell->token == ticket->token ? cell : NULL;
}

void
mlc_l1_keep(const MlcL1Ticket *ticket, bool keep)
{
	MlcL1Cell  *cell;

	if (ticket->token == 0)
		return;
	cell = lock_cell(ticket);
	if (cell)
		cell->is_kept = keep;
	LWLockRelease(mlc_partition_lock(mlc_partition_number(ticket->hash)));
}

bool
mlc_l1_is_void(const MlcL1Ticket *ticket)
{
	bool		is_void;

	if (ticket->token == 0)
		return false;
	is_void = lock_cell(ticket) == NULL;
	LWLockRelease(mlc_partition_lock(mlc_partition_number(ticket->hash)));
	return is_void;
}

bool
mlc_l1_fill(MlcL1Ticket *ticket, const char *key, uint32 keylen, int32 rule,
			const char *value, uint32 vallen, MlcVersion lo, int64 ttl,
			const MlcL1Tag *tags, int ntags)
{
	MlcRelayShared *relay;
	MlcL1Database *database;
	int			number;
	MlcPartition *partition;
	MlcL1Cell  *cell;
	MlcLine		like;
	char		tail[MLC_L1_TAIL_LEN(MLC_L1_MAX_TAGS)];
	bool		good;

	if (ticket->token == 0 || (relay = mlc_segment_my_relay()) == NULL ||
		ntags > MLC_L1_MAX_TAGS)
		return false;

	memset(&like, 0, sizeof(like));
	like.db = mlc_l1_database(relay);
	like.epoch = ticket->epoch;
	like.ntags = ntags;
	like.absent = value == NULL;
	like.rule = rule;
	like.worth = WORTH_OF_COPY;
	like.expiry = ttl == 0 ? 0 : mlc_clock_coarse_ms() + ttl;
	like.lo_tli = lo.tli;
	like.lo_lsn = lo.lsn;
	database = &mlc_l1->databases[like.db];
	if (MLC_FAULT_SKIP("l1-clock"))
		ticket->clock = pg_atomic_read_u64(&database->clock);
	make_tail(tail, ticket->clock, tags, ntags);

	number = mlc_partition_number(ticket->hash);
	partition = mlc_partition_begin(number);
	cell = mlc_partition_ticket(partition, ticket->hash);
	good = cell->hash == ticket->hash && cell->token == ticket->token;
	if (good)
	{
		cell->token = 0;
		good = like.epoch == pg_atomic_read_u32(&database->epoch) &&
			tags_are_good(database, tail, ntags) &&
			mlc_store_put(mlc_partition_store(partition), ticket->hash,
						  &like, key, keylen, value ? value : "",
						  value ? vallen : 0, tail, MLC_L1_TAIL_LEN(ntags),
						  is_stale) != NULL;
	}
	mlc_partition_end(number);
	ticket->token = 0;
	if (good)
		mlc_l1_counters()->fills++;
	else
		mlc_l1_counters()->refused++;
	return good;
}

/* ---- stamped lines ---- */

text *
mlc_l1_get_stamped(MlcHash128 key)
{
	int			number = mlc_partition_number(key.low);
	MlcL1Hit	hit;

	if (look_unlocked(mlc_partition_at(number), key.low, MLC_L1_STAMPED, (char *) &key, sizeof(key), &hit) ||
		look_locked(number, key.low, MLC_L1_STAMPED, (char *) &key, sizeof(key), true, &hit))
		return hit.value;
	return NULL;
}

Size
mlc_l1_largest_stamped(void)
{
	return Min(mlc_l1->budget / 32, mlc_l1->partition_size / 4);
}

bool
mlc_l1_put_stamped(MlcHash128 key, const text * head, const char *rest, int len, int64 saving)
{
	Size		size = VARSIZE(head) + (Size) len;
	uint64		per_kb = (uint64) saving * 1024 / (sizeof(MlcLine) + sizeof(key) + size);
	const MlcLine like = {.db = MLC_L1_STAMPED,.worth = (uint8) pg_leftmost_one_pos64(per_kb | 1)};
	int			number = mlc_partition_number(key.low);
	MlcLine    *line;

	if (size > mlc_l1_largest_stamped())
		return false;
	line = mlc_store_put(mlc_partition_store(mlc_partition_begin(number)), key.low, &like, (char *) &key, sizeof(key),
						 NULL, size - VARHDRSZ, "", 0, is_stale);
	if (line != NULL)
	{
		memcpy(MLC_LINE_VALUE(line), VARDATA(head), line->vallen - len);
		memcpy(MLC_LINE_VALUE(line) + line->vallen - len, rest, len);
	}
	mlc_partition_end(number);
	return line != NULL;
}

void
mlc_l1_drop_stamped(MlcHash128 key)
{
	int			number = mlc_partition_number(key.low);
	MlcStore   *store = mlc_partition_store(mlc_partition_begin(number));
	MlcLine    *line = mlc_store_find(store, key.low, MLC_L1_STAMPED, (char *) &key, sizeof(key));

	if (line)
		mlc_store_remove(store, line);
	mlc_partition_end(number);
}

/* ---- statistics ---- */

static void
sum_counters(MlcL1Counters *sum)
{
	memset(sum, 0, sizeof(*sum));
	for (int i = 0; i < mlc_l1->ncounters; i++)
	{
		volatile MlcL1Counters *counters = mlc_l1_counters_at(i);

		sum->hits += counters->hits;
		sum->misses += counters->misses;
		sum->fills += counters->fills;
		sum->refused += counters->refused;
	}
}

void
mlc_l1_stat(MlcL1Stat *stat)
{
	MlcL1Counters sum;

	memset(stat, 0, sizeof(*stat));
	if (mlc_l1 == NULL)
		return;
	stat->budget = mlc_l1->budget;
	sum_counters(&sum);
	stat->hits = sum.hits - pg_atomic_read_u64(&mlc_l1->zero[0]);
	stat->misses = sum.misses - pg_atomic_read_u64(&mlc_l1->zero[1]);
	stat->fills = sum.fills - pg_atomic_read_u64(&mlc_l1->zero[2]);
	stat->refused = sum.refused - pg_atomic_read_u64(&mlc_l1->zero[3]);
	for (int i = 0; i < mlc_l1->npartitions; i++)
	{
		MlcPartition *partition = mlc_partition_at(i);
		MlcStore   *store = mlc_partition_store(partition);

		LWLockAcquire(mlc_partition_lock(i), LW_SHARED);
		stat->used += store->small.used + store->main.used;
		stat->lines += store->lines;
		stat->line_bytes += store->bytes;
		stat->payload += store->payload;
		stat->evictions += store->evictions;
		stat->closed += partition->closed;
		LWLockRelease(mlc_partition_lock(i));
	}
}

void
mlc_l1_reset_stat(void)
{
	MlcL1Counters sum;

	if (mlc_l1 == NULL)
		return;
	sum_counters(&sum);
	pg_atomic_write_u64(&mlc_l1->zero[0], sum.hits);
	pg_atomic_write_u64(&mlc_l1->zero[1], sum.misses);
	pg_atomic_write_u64(&mlc_l1->zero[2], sum.fills);
	pg_atomic_write_u64(&mlc_l1->zero[3], sum.refused);
	for (int i = 0; i < mlc_l1->npartitions; i++)
	{
		LWLockAcquire(mlc_partition_lock(i), LW_EXCLUSIVE);
		mlc_partition_store(mlc_partition_at(i))->evictions = 0;
		mlc_partition_at(i)->closed = 0;
		LWLockRelease(mlc_partition_lock(i));
	}
}
