/*-------------------------------------------------------------------------
 *
 * writeback/site/busy.c
 *	  Remembers the rows that this site keeps writing.
 *
 * A large batch locks these last (writeback/site/apply.c).  The flusher learns of them as it
 * seals, and keeps them in a small cache of its own.  A row that was written only once leaves
 * that first, so a backfill does not push the busy ones out.  Only waits depend on the cache.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/clock.h"
#include "common/hashfn.h"
#include "writeback/site/busy.h"

#define SETS 256
#define WAYS 8
#define LIFETIME 60000			/* ms */

typedef struct BusyRow
{
	uint64		hash;
	int64		until;			/* it is busy before this mlc_clock_ms() */
} BusyRow;

static BusyRow cache[SETS][WAYS];

static uint64
hash_of(Oid relid, const StringInfoData *key)
{
	return hash_bytes_extended((const unsigned char *) key->data, key->len, relid);
}

/* The row's place in the cache, or else the place that it would take. */
static BusyRow *
place_of(uint64 hash)
{
	BusyRow    *set = cache[hash % SETS];
	BusyRow    *oldest = set;

	for (BusyRow *place = set; place < set + WAYS; place++)
	{
		if (place->hash == hash)
			return place;
		if (place->until < oldest->until)
			oldest = place;
	}
	return oldest;
}

void
mlc_busy_note(Oid relid, const StringInfoData *key, int64 writes)
{
	uint64		hash = hash_of(relid, key);
	BusyRow    *place = place_of(hash);

	place->until = mlc_clock_ms() + (writes > 1 || place->hash == hash ? LIFETIME : 0);
	place->hash = hash;
}

bool
mlc_busy_at(Oid relid, const StringInfoData *key, int64 now)
{
	uint64		hash = hash_of(relid, key);
	BusyRow    *place = place_of(hash);

	return place->hash == hash && now < place->until;
}
