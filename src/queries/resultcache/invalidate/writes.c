/*-------------------------------------------------------------------------
 *
 * queries/resultcache/invalidate/writes.c
 *	  The tags that a transaction writes, from its rows to their stamps.
 *
 * queries/watch/capture.c captures the rows of tables that entries read, but not
 * those of COPY, of logical replication or of code in C.  The heap counts
 * every row for the statistics, however it came.  So a commit compares that
 * count with the rows that were captured, and stamps the table's rows as
 * unseen where they differ.  Without track_counts it stamps the whole
 * database.
 *
 * The tags are counted in before the commit is visible, and counted out with a
 * new tick afterwards.  So no reader can see the new rows and still find the
 * old stamps.
 *
 * Locks: none of its own; the state here is private to the backend.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/transam.h"
#include "access/xact.h"
#include "base/commit.h"
#include "base/compat.h"
#include "base/fault.h"
#include "base/grow.h"
#include "base/list.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "queries/recording/recheck/log.h"
#include "queries/resultcache/invalidate/database_mode.h"
#include "queries/resultcache/invalidate/sharded.h"
#include "queries/resultcache/invalidate/twophase.h"
#include "queries/resultcache/invalidate/wal_tags.h"
#include "queries/resultcache/invalidate/writes.h"
#include "queries/shared/watched.h"
#include "rule/inval.h"
#include "shm/segment.h"
#include "storage/sinval.h"
#include "utils/pgstat_internal.h"
#include "utils/rel.h"

#define RECENT 16				/* how many tags merge_tag() looks back */

/* A table or partition whose rows were captured. */
typedef struct WrittenTable
{
	Oid			relid;
	char		status;			/* for simplehash */
	MlcTableWrites *collected;	/* that of its root when it was last looked at */
	int64		rows;			/* seen, and not rolled back */
	SubTransactionId subxact;	/* that wrote the latest row */
} WrittenTable;

/* How many rows of a table were seen before a subtransaction wrote to it. */
typedef struct RowsBefore
{
	SubTransactionId subxact;
	Oid			relid;
	int64		rows;
} RowsBefore;

/*
 * A table that the statistics know as written, and the outermost
 * subtransaction that has done so.
 */
typedef struct CountedTable
{
	Oid			relid;
	int			level;
} CountedTable;

#define SH_PREFIX written
#define SH_ELEMENT_TYPE WrittenTable
#define SH_KEY_TYPE Oid
#define SH_KEY relid
#define SH_HASH_KEY(tb, key) murmurhash32(key)
#define SH_EQUAL(tb, a, b) ((a) == (b))
#define SH_SCOPE static inline
#define SH_DEFINE
#define SH_DECLARE
#include "lib/simplehash.h"

/* The current transaction's writes.  The arrays are in TopTransactionContext. */
typedef struct Writes
{
	struct written_hash *tables;	/* WrittenTables by relid, or NULL */
	uint64		catalogs;		/* mlc_inval_changes when "tables" was made */
	MlcWrittenTag *tags;		/* what the commit will stamp */
	int			ntags;
	int			tags_size;
	int64		rows;			/* of all tables */
	RowsBefore *undo;			/* a stack, for subtransactions that fail */
	int			nundo;
	int			undo_size;
	CountedTable *own;			/* written tables, for mlc_writes_concern() */
	int			nown;
	int			own_size;
	int			own_level;		/* "own" is right for the levels below it */
	uint64	   *shared;			/* see mlc_writes_shared() */
	int			nshared;
	int			shared_size;
	bool		has_new_root;	/* a written table has changed its root */
	bool		needs_note;		/* WAL may not show what has changed */
	bool		unknown;		/* anything in the database may have changed */
	bool		committing;		/* mlc_mode_end_commit() is due */
	bool		prepares;		/* PREPARE, not COMMIT */
	bool		stamped;		/* its database is switched on */
	bool		sealed;			/* its tags are counted in */
	int			counted;		/* tags that this process has to count out */
} Writes;

bool		mlc_writes_any = false;
static Writes writes;

/* The ticks of this session's commits, which a maximum age must not hide from the session. */
static MlcTick own_ticks[MLC_STAMP_GROUPS];
static MlcTick last_own_tick = 0;

static inline void
add_tag(uint64 tag, uint64 columns)
{
	if (columns == 0)
		return;
	if (writes.ntags == writes.tags_size || writes.tags == NULL)
	{
		mlc_writes_any = true;
		writes.tags = mlc_grow(mlc_commit_context(), writes.tags, writes.ntags,
							   &writes.tags_size, sizeof(MlcWrittenTag));
	}
	writes.tags[writes.ntags].is_local = false;
	writes.tags[writes.ntags].tag.name = tag;
	writes.tags[writes.ntags++].tag.columns = columns;
}

/* For tags that tend to be repeated, as by the partitions of a table. */
static void
merge_tag(uint64 tag, uint64 columns)
{
	for (int i = Max(writes.ntags - RECENT, 0); i < writes.ntags; i++)
	{
		if (writes.tags[i].tag.name == tag)
		{
			writes.tags[i].tag.columns |= columns;
			return;
		}
	}
	add_tag(tag, columns);
}

/*
 * A table that is attached and detached again shows no DDL, but its rows have
 * the tags of another root.
 */
static void
set_root(WrittenTable *table, Oid root)
{
	const MlcTableWrites *former = table->collected;

	if (former != NULL && former->root == root)
		return;
	table->collected = mlc_row_tags_table(root);
	if (MLC_FAULT_SKIP("tags-other-root"))
		return;
	if (former != NULL)
	{
		writes.has_new_root = true;
		table->collected->watched |= former->watched;
		mlc_row_tags_unseen(table->collected, MLC_COLUMNS_ALL);
	}
}

/* Finds or adds a table.  The pointer is valid only until the next call. */
static WrittenTable *
table_of(const MlcWatched *open)
{
	WrittenTable *table;
	bool		found;

	mlc_writes_any = true;
	if (writes.tables == NULL)
	{
		writes.tables = written_create(mlc_commit_context(), 2, NULL);
		writes.catalogs = open->changes;
	}
	table = written_insert(writes.tables, open->relid, &found);
	if (!found)
	{
		table->collected = NULL;
		table->rows = 0;
		table->subxact = TopSubTransactionId;
	}
	set_root(table, open->root);
	return table;
}

MlcTableWrites *
mlc_writes_table(Relation relation)
{
	return table_of(mlc_watched(relation))->collected;
}

static void
count_row(WrittenTable *table)
{
	SubTransactionId subxact = GetCurrentSubTransactionId();

	if (table->subxact != subxact)
	{
		RowsBefore	before = {subxact, table->relid, table->rows};

		writes.undo = mlc_grow(TopTransactionContext, writes.undo, writes.nundo,
							   &writes.undo_size, sizeof(RowsBefore));
		writes.undo[writes.nundo++] = before;
		table->subxact = subxact;
	}
	table->rows++;
	writes.rows++;
}

bool
mlc_writes_row(Relation relation, TupleTableSlot *old, TupleTableSlot *new, bool watched)
{
	const MlcWatched *open = mlc_watched(relation);
	WrittenTable *table = table_of(open);

	/*
	 * Beside a trigger that does not always fire, a row may be captured
	 * twice.  It is counted and logged once.
	 */
	bool		is_repeat = watched != open->watched;

	if (!is_repeat)
		count_row(table);
	table->collected->watched |= watched;
	mlc_row_tags_row(table->collected, relation, old, new, is_repeat);
	return table->collected->unseen != MLC_COLUMNS_ALL;
}

void
mlc_writes_end_subxact(void)
{
	writes.own_level = Min(writes.own_level, GetCurrentTransactionNestLevel() - 1);
}

void
mlc_writes_abort_subxact(SubTransactionId subxact)
{
	mlc_log_abort_subxact(subxact);
	mlc_row_tags_abort_subxact(subxact);
	if (MLC_FAULT_SKIP("results-savepoint"))
		return;
	while (writes.nundo > 0 && writes.undo[writes.nundo - 1].subxact >= subxact)
	{
		const RowsBefore *before = &writes.undo[--writes.nundo];
		WrittenTable *table = written_lookup(writes.tables, before->relid);

		Assert(table != NULL);
		writes.rows -= table->rows - before->rows;
		table->rows = before->rows;
	}
}

static void
write_note(const MlcWrittenTag *tags, int ntags)
{
	StringInfoData note;

	mlc_wal_tags_begin(&note, tags, ntags);
	foreach_ptr(MlcTableWrites, table, mlc_table_writes)
	{
		if (table->has_section)
			mlc_wal_tags_add_section(&note, table->relation, table->logged | table->unlogged,
									 &table->sent);
	}
	mlc_wal_tags_write(&note);
}

/* Makes the tags from this place on count for readers, here and on standbys. */
static void
count_in(int first)
{
	MlcWrittenTag *tags = NULL;
	int			ntags = writes.ntags - first;
	bool		requires_note = writes.needs_note && writes.stamped;
	bool		is_twophase = writes.prepares;

	Assert(ntags >= 0);
	if (MLC_FAULT_SKIP("results-prepared"))
		is_twophase = false;
	if (writes.tags != NULL)
		tags = writes.tags + first;

	if (requires_note || mlc_wal_tags_are_wanted())
		write_note(tags, ntags);
	if (is_twophase)
		mlc_twophase_count_in(GetTopTransactionId(), tags, ntags);
	else if (tags != NULL)
	{
		mlc_stamps_count_in(tags, ntags);
		writes.counted = writes.ntags;
	}
}

void
mlc_writes_everything(void)
{
	bool		is_late = writes.sealed && !writes.unknown;

	mlc_commit_has_work = true;
	mlc_writes_any = true;
	writes.unknown = true;
	writes.needs_note = true;

	/* The other tags are counted in already, so this one follows alone. */
	if (is_late && writes.stamped)
	{
		add_tag(MLC_TAG_DATABASE(MyDatabaseId), MLC_COLUMNS_ALL);
		count_in(writes.ntags - 1);
	}
}

pg_attribute_hot bool
mlc_writes_begin_statement(void)
{
	/* Another extension's callback may write after ours has run. */
	if (unlikely(writes.sealed || !pgstat_track_counts))
		mlc_writes_everything();
	return !writes.unknown;
}

void
mlc_writes_ddl_tag(uint64 tag, uint64 columns)
{
	if (mlc_shared == NULL || !mlc_writes_begin_statement())
		return;
	merge_tag(tag, columns);
	merge_tag(MLC_TAG_DDL(MyDatabaseId), MLC_COLUMNS_ALL);
}

void
mlc_writes_tag(uint64 tag)
{
	if (mlc_writes_begin_statement())
		merge_tag(tag, MLC_COLUMNS_ALL);
	writes.needs_note = true;
}

/*
 * Runs the variable "counts" through what the statistics know of this
 * transaction's writes, from a level of nesting on.
 */
#define foreach_written(from) \
	for (PgStat_SubXactStatus *level = \
		 pgstat_get_xact_stack_level(GetCurrentTransactionNestLevel()); \
		 level && level->nest_level >= (from); level = level->prev) \
		for (PgStat_TableXactStatus *counts = level->first; counts; counts = counts->next)

/* A level changes only while it is the innermost, so open savepoints are not walked again. */
static void
update_own_tables(void)
{
	int			kept = 0;

	mlc_writes_any = true;
	for (int i = 0; i < writes.nown; i++)
		if (writes.own[i].level < writes.own_level)
			writes.own[kept++] = writes.own[i];
	writes.nown = kept;
	foreach_written(writes.own_level)
	{
		const CountedTable table = {MLC_STATS_RELID(counts->parent), level->nest_level};

		if (counts->upper != NULL)
			continue;
		writes.own = mlc_grow(mlc_commit_context(), writes.own, writes.nown, &writes.own_size,
							  sizeof(CountedTable));
		writes.own[writes.nown++] = table;
	}
	writes.own_level = GetCurrentTransactionNestLevel();
}

bool
mlc_writes_concern(const MlcReadTag *tags, int ntags)
{
	if (!TransactionIdIsValid(GetTopTransactionIdIfAny()))
		return false;
	if (MLC_FAULT_SKIP("results-own-writes"))
		return false;
	if (!mlc_writes_begin_statement())
		return true;
	update_own_tables();
	for (int i = 0; i < writes.nown; i++)
	{
		MlcReadTag	relation = {0};

		/* The tags of DDL are not known before the commit. */
		if (writes.own[i].relid < FirstNormalObjectId)
			return true;
		relation.name = mlc_watched_relation(writes.own[i].relid);
		if (ntags > 0 && bsearch(&relation, tags, ntags, sizeof(MlcReadTag), mlc_readtag_compare))
			return true;
	}
	return false;
}

MlcTick
mlc_writes_own_tick(uint64 tag)
{
	return own_ticks[mlc_stamps_group(tag)];
}

MlcTick
mlc_writes_last_own_tick(void)
{
	return last_own_tick;
}

void
mlc_writes_shared(uint64 tag)
{
	Assert(writes.committing && !writes.sealed);
	writes.shared = mlc_grow(mlc_commit_context(), writes.shared, writes.nshared,
							 &writes.shared_size, sizeof(uint64));
	writes.shared[writes.nshared++] = tag;
}

/* After DDL, a written table may belong to another partition tree. */
static pg_noinline void
refresh_roots(void)
{
	written_iterator iterator;

	written_start_iterate(writes.tables, &iterator);
	for (;;)
	{
		WrittenTable *table = written_iterate(writes.tables, &iterator);

		if (table == NULL)
			break;
		set_root(table, mlc_watched_root(table->relid));
	}
}

pg_attribute_hot void
mlc_writes_begin_commit(void)
{
	mlc_writes_any = writes.committing = true;
	writes.stamped = mlc_mode_begin_commit();
	if (writes.tables != NULL && writes.catalogs != mlc_inval_changes)
		refresh_roots();
}

bool
mlc_writes_are_stamped(void)
{
	return writes.stamped;
}

static inline int64
captured_rows(Oid relid)
{
	const WrittenTable *table;

	if (writes.tables == NULL)
		return 0;
	table = written_lookup(writes.tables, relid);
	if (table == NULL)
		return 0;
	return table->rows;
}

/* Tags rows that were not followed one by one.  "relation" is the tag of the table's root. */
static void
tag_unseen_rows(uint64 relation, Oid relid, uint64 columns)
{
	bool		is_partition = relation != mlc_readtag_relation(MyDatabaseId, relid);

	/* A prepared transaction has no room for a tag for each partition. */
	if (!is_partition || writes.prepares)
	{
		merge_tag(mlc_readtag_unseen(relation), columns);
		return;
	}
	merge_tag(mlc_readtag_unseen_in(relation, InvalidOid), columns);
	if (!MLC_FAULT_SKIP("tags-partition"))
		merge_tag(mlc_readtag_unseen_in(relation, relid), columns);
}

/* Tags a table as a whole if the statistics know of other changes than the captured rows. */
static inline void
tag_if_uncaptured(Oid relid, const PgStat_TableXactStatus *counts, int64 captured)
{
	int64		counted = counts->tuples_inserted + counts->tuples_updated + counts->tuples_deleted;
	uint64		relation;

	if (!counts->truncdropped && counted == captured)
		return;
	if (MLC_FAULT_SKIP("results-counts"))
		return;
	relation = mlc_watched_relation(relid);
	if (relation == 0)
		return;
	if (counts->truncdropped)
		merge_tag(relation, MLC_COLUMNS_ALL);

	/* Also after TRUNCATE, for those who ask only whether rows have changed. */
	tag_unseen_rows(relation, relid, MLC_COLUMNS_ALL);
}

/* Adds a tag for each table of which not all rows were captured.  True if a catalog was written. */
static bool
tag_uncaptured_tables(void)
{
	bool		has_ddl = false;
	int64		unlisted = writes.rows;

	foreach_written(0)
	{
		Oid			relid = MLC_STATS_RELID(counts->parent);
		int64		captured = captured_rows(relid);

		unlisted -= captured;
		if (relid < FirstNormalObjectId)
		{
			has_ddl = true;
			continue;
		}
		if (mlc_sharded_is_registry(relid))
			writes.unknown = true;
		tag_if_uncaptured(relid, counts, captured);
	}

	/*
	 * The list is internal to PostgreSQL, so it is checked against what we
	 * have seen.
	 */
	if (unlisted != 0)
		writes.unknown = true;
	return has_ddl;
}

/* Tags the captured rows that have no tags of their own.  They may lie in any written partition. */
static void
tag_left_out_rows(const MlcTableWrites *collected)
{
	written_iterator iterator;

	if (writes.has_new_root)
	{
		add_tag(mlc_readtag_unseen(collected->relation), collected->unseen);
		return;
	}
	written_start_iterate(writes.tables, &iterator);
	for (;;)
	{
		const WrittenTable *table = written_iterate(writes.tables, &iterator);

		if (table == NULL)
			break;
		if (table->collected == collected)
			tag_unseen_rows(collected->relation, table->relid, collected->unseen);
	}
}

/* A standby's ring may have other rows than ours.  Then a section stands for these tags. */
static void
add_row_tags(MlcTableWrites *table, bool in_ring)
{
	int			first = writes.ntags;

	if (in_ring)
	{
		add_tag(mlc_readtag_rows(table->relation), table->unlogged);
		add_tag(mlc_readtag_logged(table->relation), table->logged);
	}
	else
		add_tag(mlc_readtag_rows(table->relation), table->unlogged | table->logged);
	table->has_section = table->logged != 0 || mlc_wal_rows_are_sent(&table->sent);
	for (int i = first; i < writes.ntags; i++)
		writes.tags[i].is_local = table->has_section;
}

/* Tags with the same columns are kept together, which shortens the note. */
static void
add_collected_tags(MlcTableWrites *table, bool in_ring)
{
	if (table->unseen != 0)
		tag_left_out_rows(table);
	if (table->overflowed != 0)
		mlc_row_tags_drop_hints(table);
	if (((table->logged | table->unlogged) & ~table->unseen) == 0)
		return;
	add_tag(mlc_readtag_unnamed(table->relation), table->unnamed);
	add_row_tags(table, in_ring);
	if (table->revised != 0)
		add_tag(mlc_readtag_revised(table->relation), table->revised);
	for (int i = 0; i < table->nvalues; i++)
		add_tag(table->values[i].name, table->values[i].columns);
}

/* Makes the tags cover all that the transaction has changed in its database. */
static void
complete_tags(void)
{
	bool		has_ddl = tag_uncaptured_tables();
	bool		in_ring = !writes.prepares && mlc_log_before_commit();
	int			first_of_rows = writes.ntags;

	if (!pgstat_track_counts)
		writes.unknown = true;
	else if (has_ddl && !OidIsValid(mlc_watched_function()))
	{
		/* DDL yields no tags once the extension is dropped. */
		writes.unknown = true;
	}
	foreach_ptr(MlcTableWrites, table, mlc_table_writes)
		add_collected_tags(table, in_ring);

	/* A prepared transaction has little room: try one tag for each table. */
	if (writes.prepares && writes.ntags >= MLC_PREPARED_TAGS)
	{
		writes.ntags = first_of_rows;
		foreach_ptr(MlcTableWrites, table, mlc_table_writes)
			add_tag(mlc_readtag_unseen(table->relation),
					table->unseen | table->logged | table->unlogged);
		if (writes.ntags >= MLC_PREPARED_TAGS)
			writes.unknown = true;
	}
}

pg_attribute_hot bool
mlc_writes_before_commit(bool prepare)
{
	SharedInvalidationMessage *messages;
	bool		init_file;
	bool		whole_database;

	writes.prepares = prepare;
	if (writes.stamped)
	{
		complete_tags();
		whole_database = writes.unknown;
	}
	else
	{
		/* A shared tag brings a note, which a standby takes to be complete. */
		whole_database = writes.nshared > 0;
	}
	if (whole_database)
	{
		writes.ntags = 0;
		add_tag(MLC_TAG_DATABASE(MyDatabaseId), MLC_COLUMNS_ALL);
	}
	for (int i = 0; i < writes.nshared; i++)
		merge_tag(writes.shared[i], MLC_COLUMNS_ALL);
	if (writes.stamped || writes.nshared > 0)
		count_in(0);
	writes.sealed = true;
	MLC_FAULT("results-before-commit");
	return !prepare && xactGetCommittedInvalidationMessages(&messages, &init_file) > 0;
}

pg_attribute_hot void
mlc_writes_end(bool committed)
{
	MlcTick		tick = 0;

	/* This session will not learn when a prepared transaction commits. */
	if (committed && writes.prepares)
		tick = MLC_TICK_COMMITTING;
	if (committed)
		MLC_FAULT("results-before-stamp");
	else
		MLC_FAULT("results-before-abort");
	if (writes.counted > 0)
		tick = mlc_stamps_count_out(writes.tags, writes.counted, committed);
	for (int i = 0; i < writes.ntags; i++)
	{
		MlcTick    *own = &own_ticks[mlc_stamps_group(writes.tags[i].tag.name)];

		*own = Max(*own, tick);
		last_own_tick = Max(last_own_tick, tick);
	}
	if (writes.tables != NULL)
	{
		mlc_log_end(tick);
		mlc_row_tags_forget();
	}
	if (writes.committing)
		mlc_mode_end_commit();
	memset(&writes, 0, sizeof(writes));
	mlc_writes_any = false;
}
