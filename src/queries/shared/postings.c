/*-------------------------------------------------------------------------
 *
 * queries/shared/postings.c
 *	  An inverted index from tags to entries, in one fixed piece of memory.
 *
 * Entries, keys, tags and postings are cells of one size, so any mix of them fills
 * the memory.  A name has a cell for each set of columns that it is carried with,
 * so a look-up never walks over entries that the change does not concern.
 *
 * Locks: the caller's.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "queries/shared/postings.h"

#define CELLS_A_BUCKET 4

#define CELL(number) (&index->cells[number])

void
mlc_postings_init(MlcIndex *index, char *memory, Size size)
{
	Size		buckets = Min(size / (CELLS_A_BUCKET * sizeof(MlcIndexCell) + 2 * sizeof(uint32)),
							  PG_UINT32_MAX / CELLS_A_BUCKET);

	index->nbuckets = (uint32) buckets;
	index->ncells = index->nfree = index->nbuckets * CELLS_A_BUCKET - 1;
	index->untouched = 1;
	index->freed = 0;
	index->by_tag = (uint32 *) memory;
	index->by_key = index->by_tag + buckets;
	index->cells = (MlcIndexCell *) (index->by_key + buckets);
}

static uint32
take_cell(MlcIndex *index)
{
	uint32		number = index->freed;

	Assert(index->nfree > 0);
	index->nfree--;
	if (number == 0)
		number = index->untouched++;
	else
		index->freed = CELL(number)->next_free;
	memset(CELL(number), 0, sizeof(MlcIndexCell));
	return number;
}

static void
free_cell(MlcIndex *index, uint32 number)
{
	CELL(number)->next_free = index->freed;
	index->freed = number;
	index->nfree++;
}

static uint32 *
tag_bucket(const MlcIndex *index, uint64 name)
{
	return &index->by_tag[(uint32) name * (uint64) index->nbuckets >> 32];
}

static uint32 *
key_bucket(const MlcIndex *index, const uint8 *key)
{
	return &index->by_key[hash_bytes(key, MLC_READ_KEY_LEN) * (uint64) index->nbuckets >> 32];
}

/* Finds or makes the cell of a tag. */
static uint32
need_tag(MlcIndex *index, MlcReadTag tag)
{
	uint32	   *bucket = tag_bucket(index, tag.name);
	uint32		number;

	for (number = *bucket; number != 0; number = CELL(number)->tag.next)
		if (CELL(number)->tag.is.name == tag.name && CELL(number)->tag.is.columns == tag.columns)
			return number;
	number = take_cell(index);
	CELL(number)->tag.is = tag;
	CELL(number)->tag.next = *bucket;
	return *bucket = number;
}

static void
add_posting(MlcIndex *index, uint32 entry, uint32 tag)
{
	uint32		number = take_cell(index);
	uint32		next = CELL(tag)->tag.postings;

	CELL(number)->posting.tag = tag;
	CELL(number)->posting.entry = entry;
	CELL(number)->posting.next = next;
	CELL(number)->posting.sibling = CELL(entry)->entry.postings;
	if (next != 0)
		CELL(next)->posting.previous = number;
	CELL(tag)->tag.postings = CELL(entry)->entry.postings = number;
}

/* A tag goes with its last posting. */
static void
remove_posting(MlcIndex *index, uint32 number)
{
	uint32		tag = CELL(number)->posting.tag;
	uint32		next = CELL(number)->posting.next;
	uint32		previous = CELL(number)->posting.previous;
	uint32	   *link;

	free_cell(index, number);
	if (next != 0)
		CELL(next)->posting.previous = previous;
	*(previous != 0 ? &CELL(previous)->posting.next : &CELL(tag)->tag.postings) = next;
	if (CELL(tag)->tag.postings != 0)
		return;
	for (link = tag_bucket(index, CELL(tag)->tag.is.name); *link != tag;)
		link = &CELL(*link)->tag.next;
	*link = CELL(tag)->tag.next;
	free_cell(index, tag);
}

static void
enqueue(MlcIndex *index, MlcIndexQueue *queue, uint32 number, bool newest)
{
	MlcIndexEntry *entry = &CELL(number)->entry;

	entry->older = newest ? queue->newest : 0;
	entry->newer = newest ? 0 : queue->oldest;
	*(entry->older != 0 ? &CELL(entry->older)->entry.newer : &queue->oldest) = number;
	*(entry->newer != 0 ? &CELL(entry->newer)->entry.older : &queue->newest) = number;
}

static void
dequeue(MlcIndex *index, MlcIndexQueue *queue, const MlcIndexEntry *entry)
{
	*(entry->older != 0 ? &CELL(entry->older)->entry.newer : &queue->oldest) = entry->newer;
	*(entry->newer != 0 ? &CELL(entry->newer)->entry.older : &queue->newest) = entry->older;
}

void
mlc_postings_move(MlcIndex *index, MlcIndexQueue *queue, uint32 entry, bool newest)
{
	dequeue(index, queue, &CELL(entry)->entry);
	enqueue(index, queue, entry, newest);
}

uint64
mlc_postings_digest(const MlcReadTag *tags, int ntags)
{
	uint64		digest = 0;

	for (int i = 0; i < ntags; i++)
		digest += mlc_readtag_mix(tags[i].name ^ mlc_readtag_mix(tags[i].columns));
	return digest;
}

uint32
mlc_postings_add(MlcIndex *index, MlcIndexQueue *queue, uint8 database, const uint8 *key,
				 const MlcReadTag *tags, int ntags)
{
	uint32		number = take_cell(index);
	MlcIndexEntry *entry = &CELL(number)->entry;
	uint32	   *bucket = key_bucket(index, key);

	entry->database = database;
	entry->key = take_cell(index);
	memcpy(CELL(entry->key)->key.bytes, key, MLC_READ_KEY_LEN);
	CELL(entry->key)->key.digest = mlc_postings_digest(tags, ntags);
	entry->next = *bucket;
	*bucket = number;
	for (int i = 0; i < ntags; i++)
		add_posting(index, number, need_tag(index, tags[i]));
	enqueue(index, queue, number, true);
	queue->entries++;
	queue->cells += 2 + ntags;
	return number;
}

void
mlc_postings_set_text(MlcIndex *index, MlcIndexQueue *queue, uint32 entry, const char *text, uint32 len)
{
	uint32	   *link = &CELL(CELL(entry)->entry.postings)->posting.text;

	CELL(entry)->entry.document = true;
	for (uint32 at = 0; at < len; at += MLC_INDEX_TEXT)
	{
		*link = take_cell(index);
		memcpy(CELL(*link)->text.bytes, text + at, Min(len - at, MLC_INDEX_TEXT));
		link = &CELL(*link)->text.next;
		queue->cells++;
	}
}

static uint32
first_text(const MlcIndex *index, uint32 entry)
{
	return CELL(entry)->entry.document ? CELL(CELL(entry)->entry.postings)->posting.text : 0;
}

void
mlc_postings_append_text(const MlcIndex *index, uint32 entry, StringInfo out)
{
	for (uint32 cell = first_text(index, entry); cell != 0; cell = CELL(cell)->text.next)
		appendBinaryStringInfo(out, CELL(cell)->text.bytes, (int) strnlen(CELL(cell)->text.bytes, MLC_INDEX_TEXT));
}

void
mlc_postings_remove(MlcIndex *index, MlcIndexQueue *queue, uint32 entry)
{
	MlcIndexEntry gone = CELL(entry)->entry;
	uint32	   *link = key_bucket(index, CELL(gone.key)->key.bytes);

	while (*link != entry)
		link = &CELL(*link)->entry.next;
	*link = gone.next;
	dequeue(index, queue, &gone);
	for (uint32 cell = first_text(index, entry), next; cell != 0; cell = next)
	{
		next = CELL(cell)->text.next;
		free_cell(index, cell);
		queue->cells--;
	}
	while (gone.postings != 0)
	{
		uint32		posting = gone.postings;

		gone.postings = CELL(posting)->posting.sibling;
		remove_posting(index, posting);
		queue->cells--;
	}
	free_cell(index, gone.key);
	free_cell(index, entry);
	queue->entries--;
	queue->cells -= 2;
}

uint32
mlc_postings_by_tag(const MlcIndex *index, uint64 name, uint64 columns)
{
	for (uint32 number = *tag_bucket(index, name); number != 0; number = CELL(number)->tag.next)
		if (CELL(number)->tag.is.name == name && (CELL(number)->tag.is.columns & columns) != 0)
			return CELL(CELL(number)->tag.postings)->posting.entry;
	return 0;
}

uint32
mlc_postings_by_key(const MlcIndex *index, uint8 database, const uint8 *key, uint32 after)
{
	uint32		number = after != 0 ? CELL(after)->entry.next : *key_bucket(index, key);

	while (number != 0 && (CELL(number)->entry.database != database ||
						   memcmp(CELL(CELL(number)->entry.key)->key.bytes, key, MLC_READ_KEY_LEN) != 0))
		number = CELL(number)->entry.next;
	return number;
}
