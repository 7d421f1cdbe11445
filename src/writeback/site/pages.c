/*-------------------------------------------------------------------------
 *
 * writeback/site/pages.c
 *	  Knows which pages of the outbox may hold entries.
 *
 * While any old snapshot is open, vacuum cannot remove the entries that have been sealed, and
 * a scan would read them all ten times a second.  An index would cost every writer.  So a writer
 * only raises a counter for its group of pages, and the flusher remembers at which count it
 * has found a group empty.  A process that remembers nothing reads everything.
 *
 * Locks: none.  A writer counts between its insert and its commit, and the flusher reads the
 * counter before the pages.  Groups share counters, which only costs another look.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/heapam.h"
#include "base/area.h"
#include "base/compat.h"
#include "writeback/merge/table.h"
#include "miscadmin.h"
#include "port/atomics.h"
#include "writeback/site/pages.h"
#include "storage/bufmgr.h"
#include "utils/memutils.h"
#include "utils/rel.h"
#include "utils/snapmgr.h"

#define GROUP_PAGES 4
#define COUNTERS 8192

static pg_atomic_uint64 *counters = NULL;

/* For each group, one more than its counter when it was last found empty; 0: never. */
static uint64 *empty_at = NULL;
static uint32 ngroups = 0;
static Oid	surveyed_file = InvalidOid;

void
mlc_pages_init(void)
{
	static const MlcArea wanted = {.name = "mlcache outbox",.on_demand = COUNTERS * sizeof(pg_atomic_uint64),.memory = (void **) &counters};

	mlc_area_want(&wanted);
}

static pg_atomic_uint64 *
counter_of(uint32 group)
{
	return &counters[(group + MyDatabaseId) % COUNTERS];
}

void
mlc_pages_note_insert(ItemPointer tid)
{
	if (counters)
		(void) pg_atomic_fetch_add_u64(counter_of(ItemPointerGetBlockNumber(tid) / GROUP_PAGES), 1);
}

/* VACUUM FULL moves entries without counting. */
static Relation
open_outbox(void)
{
	Relation	outbox = table_open(mlc_merge_relid("site_outbox"), AccessShareLock);

	if (outbox->rd_rel->relfilenode != surveyed_file)
		ngroups = 0;
	surveyed_file = outbox->rd_rel->relfilenode;
	return outbox;
}

/* A dirty snapshot also sees what open transactions are inserting or removing. */
static bool
has_entries(Relation outbox, BlockNumber block)
{
	Buffer		buffer = ReadBuffer(outbox, block);
	Page		page = BufferGetPage(buffer);
	bool		found = false;
	SnapshotData dirty;

	InitDirtySnapshot(dirty);
	LockBuffer(buffer, BUFFER_LOCK_SHARE);
	for (int offset = PageGetMaxOffsetNumber(page); offset >= FirstOffsetNumber && !found; offset--)
	{
		ItemId		item = PageGetItemId(page, offset);
		HeapTupleData tuple = {.t_len = ItemIdGetLength(item),.t_tableOid = RelationGetRelid(outbox)};

		if (!ItemIdIsNormal(item))
			continue;
		tuple.t_data = (HeapTupleHeader) PageGetItem(page, item);
		ItemPointerSet(&tuple.t_self, block, offset);
		found = HeapTupleSatisfiesVisibility(&tuple, &dirty, buffer);
	}
	UnlockReleaseBuffer(buffer);
	return found;
}

static void
survey_group(Relation outbox, uint32 group)
{
	uint64		count = pg_atomic_read_u64(counter_of(group));

	if (empty_at[group] == count + 1)
		return;
	CHECK_FOR_INTERRUPTS();
	pg_read_barrier();
	for (int i = 0; i < GROUP_PAGES; i++)
		if (has_entries(outbox, group * GROUP_PAGES + i))
			return;
	empty_at[group] = count + 1;
}

/* The last pages, which make no whole group, always count as in use. */
void
mlc_pages_survey(void)
{
	Relation	outbox = open_outbox();
	uint32		whole = RelationGetNumberOfBlocks(outbox) / GROUP_PAGES;

	if (whole > ngroups)
	{
		Size		size = whole * sizeof(uint64);

		empty_at = empty_at ? repalloc(empty_at, size) : MemoryContextAlloc(TopMemoryContext, size);
		memset(empty_at + ngroups, 0, (whole - ngroups) * sizeof(uint64));
	}
	ngroups = whole;
	for (uint32 group = 0; group < ngroups; group++)
		survey_group(outbox, group);
	table_close(outbox, NoLock);
}

char *
mlc_pages_in_use(void)
{
	StringInfo	ranges = makeStringInfo();
	uint32		first = 0;

	table_close(open_outbox(), NoLock);
	pg_read_barrier();
	for (uint32 group = 0; group < ngroups; group++)
	{
		if (empty_at[group] != pg_atomic_read_u64(counter_of(group)) + 1)
			continue;
		if (first < group)
			appendStringInfo(ranges, "(%u,0)-(%u,0) ", first * GROUP_PAGES, group * GROUP_PAGES);
		first = group + 1;
	}
	appendStringInfo(ranges, "(%u,0)-(%u,0)", first * GROUP_PAGES, MaxBlockNumber);
	return ranges->data;
}
