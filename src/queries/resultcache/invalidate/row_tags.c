/*-------------------------------------------------------------------------
 *
 * queries/resultcache/invalidate/row_tags.c
 *	  The tags of the rows that a transaction writes, for stamps and for the relay.
 *
 * A row is hashed once, and only as far as somebody needs it.  The relay needs
 * all values of a watched table.  The result cache needs what the column hints
 * say.  A standby gives no hints, so while one is connected, small writes are
 * also tagged by what is indexed.
 *
 * Whatever is left out goes into the masks "unseen" and "unnamed", which
 * invalidate the entries that would have needed it.  The tags of a savepoint
 * that is rolled back stay, which costs some entries at most.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/commit.h"
#include "base/fault.h"
#include "base/grow.h"
#include "base/list.h"
#include "miscadmin.h"
#include "queries/recording/recheck/log.h"
#include "queries/resultcache/invalidate/column_hints.h"
#include "queries/resultcache/invalidate/row_tags.h"
#include "queries/resultcache/invalidate/wal_tags.h"
#include "queries/shared/changes.h"
#include "utils/rel.h"

#define MAX_VALUES (2 * MLC_WATCHED_NAMES)	/* of all tables together */
#define STANDBY_ROWS 256		/* rows of a table that are tagged without a
								 * hint */
#define RECENT 256

List	   *mlc_table_writes = NIL;

static int	all_values = 0;

/*
 * Finds repeated values: positions in a table's "values", by the low bits of
 * the tag.  The array is never cleared, since a leftover points to another tag
 * or past the end.
 */
static int	recent[RECENT];

MlcTableWrites *
mlc_row_tags_table(Oid root)
{
	MlcTableWrites *fresh;
	MemoryContext old;

	foreach_ptr(MlcTableWrites, table, mlc_table_writes)
	{
		if (table->root == root)
			return table;
	}
	old = MemoryContextSwitchTo(mlc_commit_context());
	fresh = palloc0(sizeof(MlcTableWrites));
	fresh->root = root;
	fresh->relation = mlc_readtag_relation(MyDatabaseId, root);
	mlc_table_writes = lappend(mlc_table_writes, fresh);
	MemoryContextSwitchTo(old);
	return fresh;
}

bool
mlc_row_tags_wants(uint64 relation)
{
	return mlc_hints_read(mlc_readtag_unseen(relation)) != 0 || mlc_log_wants(relation) ||
		mlc_wal_tags_have_standby();
}

void
mlc_row_tags_unseen(MlcTableWrites *table, uint64 columns)
{
	int			kept = 0;

	/* A value whose columns are all unseen would invalidate nothing more. */
	table->unseen |= columns;
	for (int i = 0; i < table->nvalues; i++)
		if ((table->values[i].columns & ~table->unseen) != 0)
			table->values[kept++] = table->values[i];
	all_values -= table->nvalues - kept;
	table->nvalues = kept;
	table->tagged_rows = 0;
}

static void
add_value(MlcTableWrites *table, uint64 tag, uint64 columns)
{
	const MlcReadTag value = {tag, columns};
	int		   *place = &recent[tag % RECENT];

	if (*place < table->nvalues && table->values[*place].name == tag)
	{
		table->values[*place].columns |= columns;
		return;
	}
	table->values = mlc_grow(TopTransactionContext, table->values, table->nvalues,
							 &table->values_size, sizeof(MlcReadTag));
	*place = table->nvalues++;
	table->values[*place] = value;
	all_values++;
	mlc_stamps_prefetch(tag);
}

/* The readers get no turn during a large write, so only its first rows age the hints. */
static inline uint64
hinted_columns(const MlcTableWrites *table, uint64 tag)
{
	if (table->rows <= MLC_WATCHED_ROWS)
		return mlc_hints_use(tag);
	return mlc_hints_read(tag);
}

static inline bool
serves_standby(const MlcTableWrites *table)
{
	return table->rows <= STANDBY_ROWS && mlc_wal_tags_have_standby();
}

/* The columns of the table that some entry may read. */
static uint64
columns_read(const MlcTableWrites *table)
{
	if (table->watched || serves_standby(table))
		return MLC_COLUMNS_ALL;
	return hinted_columns(table, mlc_readtag_unseen(table->relation)) |
		mlc_ring_hint(table->relation).read;
}

/* Adds a tag for each value of the row by which an entry may have searched. */
static void
tag_values(MlcTableWrites *table, const MlcWatched *watched, MlcWrittenRow *write)
{
	int			before = table->nvalues;
	const uint64 *tags;
	int			count;

	write->keys = write->exact = MLC_COLUMNS_ALL;
	if (!table->watched)
	{
		write->keys = hinted_columns(table, mlc_readtag_unnamed(table->relation));
		write->exact = write->keys & watched->indexed;
		if (serves_standby(table))
			write->keys |= watched->indexed;
	}
	tags = mlc_watched_names(watched, write, &count);
	for (int i = 0; i < count; i++)
		add_value(table, tags[i], write->columns);
	if (table->nvalues > before || write->keys == 0)
		table->tagged_rows++;
	table->unnamed |= ~write->keys;
}

static inline bool
has_too_many_tags(const MlcTableWrites *table)
{
	return table->tagged_rows >= MLC_WATCHED_ROWS ||
		table->nvalues > MLC_WATCHED_NAMES ||
		all_values > MAX_VALUES;
}

/*
 * Rows that the log has given up fail the rechecks of all partitions.  As
 * unseen rows they concern only their own.
 */
static inline bool
overflows_partition(const MlcTableWrites *table, Relation relation, uint64 columns)
{
	if (!relation->rd_rel->relispartition || table->watched || table->logged == 0)
		return false;
	return (columns & ~mlc_log_omitted(table->relation)) == 0;
}

/*
 * DDL on a table of this transaction invalidates nothing, and may yet change
 * how the table's values are tagged.
 */
static inline bool
is_new_table(Relation relation)
{
	if (MLC_FAULT_SKIP("tags-new-table"))
		return false;
	return relation->rd_createSubid != InvalidSubTransactionId;
}

/* A standby may connect, or the setting change, in the middle of a transaction. */
static inline void
keep_for_standby(MlcTableWrites *table, const MlcWatched *watched, TupleTableSlot *old,
				 TupleTableSlot *new, uint64 changed)
{
	if (mlc_standby_rows && serves_standby(table))
		mlc_wal_rows_keep(&table->sent, watched, old, new, changed);
	else if (!MLC_FAULT_SKIP("standby-whole"))
		table->sent.is_incomplete = true;
}

void
mlc_row_tags_row(MlcTableWrites *table, Relation relation, TupleTableSlot *old, TupleTableSlot *new,
				 bool is_repeat)
{
	const MlcWatched *watched = mlc_watched_all(relation);
	MlcWrittenRow write = {.row = new,.columns = MLC_COLUMNS_ALL};
	uint64		read;

	Assert(table->root == watched->root);
	table->rows++;
	read = columns_read(table);
	if (is_new_table(relation))
		table->unseen = MLC_COLUMNS_ALL;
	if (table->unseen == MLC_COLUMNS_ALL)
		return;

	if (old != NULL)
	{
		write.row = old;
		write.updated = new;
	}
	if (write.updated != NULL)
		write.columns = mlc_changes_of(watched, old, new);
	if ((write.columns & ~table->unseen) == 0)
		return;
	if ((write.columns & read) == 0 || has_too_many_tags(table) ||
		overflows_partition(table, relation, write.columns))
	{
		table->overflowed |= write.columns & read;
		mlc_row_tags_unseen(table, write.columns);
		return;
	}
	tag_values(table, watched, &write);
	if (MLC_FAULT_SKIP("log-once"))
		is_repeat = false;
	if (!is_repeat)
		keep_for_standby(table, watched, old, new, write.columns);
	if (is_repeat || mlc_log_row(watched, old, new, write.columns))
		table->logged |= write.columns;
	else
		table->unlogged |= write.columns;
	if (!watched->under_policy || old == NULL)
		return;

	/* An update that moves a row out of a partition arrives as a delete. */
	if (new != NULL || relation->rd_rel->relispartition)
		table->revised |= write.columns;
}

void
mlc_row_tags_abort_subxact(SubTransactionId subxact)
{
	foreach_ptr(MlcTableWrites, table, mlc_table_writes)
	{
		if (table->sent.subxact >= subxact)
			table->sent.has_rolled_back = true;
	}
}

void
mlc_row_tags_forget(void)
{
	mlc_table_writes = NIL;
	all_values = 0;
}

void
mlc_row_tags_drop_hints(const MlcTableWrites *table)
{
	mlc_hints_drop(mlc_readtag_unseen(table->relation), table->overflowed);
	mlc_ring_unwant(table->relation, table->overflowed);
}
