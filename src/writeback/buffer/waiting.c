/*-------------------------------------------------------------------------
 *
 * writeback/buffer/waiting.c
 *	  The keys whose changes have left a buffer and wait in the queue.
 *
 * A key waits for as long as reads from SQL pass the caches by for it (writeback/merge/overlay.h).
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/list.h"
#include "writeback/buffer/waiting.h"
#include "writeback/merge/queue.h"
#include "rule/spi.h"
#include "utils/hsearch.h"
#include "utils/memutils.h"

typedef struct WaitingKey
{
	char	   *key;
	uint32		hash;
	int32		rule;
} WaitingKey;

struct MlcWaiting
{
	MemoryContext context;
	HTAB	   *keys;
	List	   *begun;			/* of keys in the table */
	uint32		lanes;			/* a bit for each that the keys have had */
	uint64		shown;			/* the sum of their marks at the last look */
};

StaticAssertDecl(MLC_FLUSH_LANES <= 32, "a lane needs a bit");

static uint32
hash_key(const void *key, Size size)
{
	const char *text = *(char *const *) key;

	return mlc_queue_hash(text, strlen(text));
}

static int
compare_keys(const void *a, const void *b, Size size)
{
	return strcmp(*(char *const *) a, *(char *const *) b);
}

void
mlc_waiting_add(MlcWaiting *waiting, List *keys)
{
	foreach_ptr(char, key, keys)
	{
		MlcMergeTable *table = mlc_merge_table_of_key(key, strlen(key));
		MemoryContext old;
		WaitingKey *entry;

		if (table == NULL || hash_search(waiting->keys, &key, HASH_FIND, NULL))
			continue;
		old = MemoryContextSwitchTo(waiting->context);
		key = pstrdup(key);
		entry = hash_search(waiting->keys, &key, HASH_ENTER, NULL);
		entry->hash = mlc_queue_hash(key, strlen(key));
		entry->rule = table->rule->id;
		waiting->lanes |= 1U << (entry->rule % MLC_FLUSH_LANES);
		waiting->begun = lappend(waiting->begun, key);
		MemoryContextSwitchTo(old);
	}
}

/* Operands from Redis have no stamps, except under "last". */
MlcWaiting *
mlc_waiting_recall(MemoryContext parent)
{
	List	   *rows = mlc_spi_run("SELECT DISTINCT key FROM mlcache.merge_queue WHERE position < 0 OR 0 = ANY (stamps)");
	MemoryContext context = AllocSetContextCreate(parent, "mlcache waiting keys", ALLOCSET_SMALL_SIZES);
	MlcWaiting *waiting = MemoryContextAllocZero(context, sizeof(MlcWaiting));
	HASHCTL		ctl = {.keysize = sizeof(char *),.entrysize = sizeof(WaitingKey),.hash = hash_key,.match = compare_keys,.hcxt = context};
	ListCell   *lc;

	waiting->context = context;
	waiting->keys = hash_create("mlcache waiting keys", 16, &ctl, HASH_ELEM | HASH_FUNCTION | HASH_COMPARE | HASH_CONTEXT);
	foreach(lc, rows)
		lfirst(lc) = ((char **) lfirst(lc))[0];
	mlc_waiting_add(waiting, rows);
	return waiting;
}

void
mlc_waiting_free(MlcWaiting *waiting)
{
	if (waiting)
		MemoryContextDelete(waiting->context);
}

List *
mlc_waiting_begun(MlcWaiting *waiting)
{
	List	   *keys = list_copy(waiting->begun);

	list_free(waiting->begun);
	waiting->begun = NIL;
	return keys;
}

List *
mlc_waiting_ended(MlcWaiting *waiting)
{
	uint64		shown = 0;
	List	   *keys = NIL;
	HASH_SEQ_STATUS status;
	WaitingKey *entry;

	for (int lane = 0; lane < MLC_FLUSH_LANES; lane++)
		if (waiting->lanes & (1U << lane))
			shown += pg_atomic_read_u64(&mlc_flush_lane(lane)->shown);
	if (shown == waiting->shown || waiting->begun != NIL)
		return NIL;
	waiting->shown = shown;
	hash_seq_init(&status, waiting->keys);
	while ((entry = hash_seq_search(&status)) != NULL)
	{
		char	   *key = entry->key;

		if (mlc_flush_touched(entry->hash) >= pg_atomic_read_u64(&mlc_flush_lane(entry->rule)->shown))
			continue;
		keys = lappend(keys, pstrdup(key));
		(void) hash_search(waiting->keys, &key, HASH_REMOVE, NULL);
		pfree(key);
	}
	return keys;
}
