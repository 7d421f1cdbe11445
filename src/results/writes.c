/*-------------------------------------------------------------------------
 *
 * results/writes.c
 *	  The tags that a transaction writes, from its rows to their stamps.
 *
 * results/capture.c shows most rows, but not those of COPY, of logical replication or of code
 * in C.  The heap counts every row for the statistics, however it came.  So a commit compares
 * that count with the rows that it has named, and names the whole table where they differ.
 * Without track_counts it names the whole database.
 *
 * What a savepoint takes back stays named, which costs some entries at most.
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
#include "miscadmin.h"
#include "pgstat.h"
#include "recheck/log.h"
#include "results/mode.h"
#include "results/prepared.h"
#include "results/replay.h"
#include "results/writes.h"
#include "rule/watched.h"
#include "shm/segment.h"
#include "storage/sinval.h"
#include "utils/lsyscache.h"
#include "utils/pgstat_internal.h"
#include "utils/rel.h"

#define MAX_TAGS (2 * MLC_WATCHED_NAMES)	/* of all tables together */
#define RECENT 256

typedef struct WrittenTable
{
	Oid			relid;
	char		status;
	uint64		relation;		/* the name of its root; 0: no entry reads it */
	uint64		columns;		/* of all rows that were seen */
	uint64		logged;			/* of those that recheck/log.c has taken */
	bool		overflow;		/* some of them were not named */
	int			tags;
	int64		rows;			/* seen, and not rolled back */
	SubTransactionId subxact;	/* of the latest */
} WrittenTable;

/* How many rows of a table were seen before a subtransaction wrote to it. */
typedef struct RowsBefore
{
	SubTransactionId subxact;
	Oid			relid;
	int64		rows;
} RowsBefore;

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

/* Its arrays are in TopTransactionContext. */
typedef struct Writes
{
	struct written_hash *tables;
	MlcWrittenTag *tags;
	int			ntags;
	int			tags_size;
	int64		rows;			/* of all tables */
	RowsBefore *undo;
	int			nundo;
	int			undo_size;
	bool		unknown;		/* it may have changed anything */
	bool		roles;			/* in all databases */
	bool		committing;
	bool		prepares;
	bool		stamped;		/* its database is switched on */
	bool		sealed;			/* its tags are counted in */
	int			counted;		/* how many of them this process has to count
								 * out */
} Writes;

bool		mlc_writes_any = false;
static Writes writes;

/* Places in writes.tags by the last bits of a name.  A leftover points to another name or past the end. */
static int	recent[RECENT];

static void
append_tag(uint64 name, uint64 columns)
{
	mlc_writes_any = true;
	writes.tags = mlc_grow(mlc_commit_context(), writes.tags, writes.ntags, &writes.tags_size, sizeof(MlcWrittenTag));
	writes.tags[writes.ntags].tag.name = name;
	writes.tags[writes.ntags++].tag.columns = columns;
}

/* Returns whether it has taken room. */
static bool
add_tag(uint64 name, uint64 columns)
{
	int		   *place = &recent[name % RECENT];

	if (*place < writes.ntags && writes.tags[*place].tag.name == name)
	{
		writes.tags[*place].tag.columns |= columns;
		return false;
	}
	*place = writes.ntags;
	mlc_stamps_prefetch(name);
	append_tag(name, columns);
	return true;
}

/* Other tables may move.  The relation is NULL if it is not open. */
static WrittenTable *
table_of(Oid relid, const MlcWatched *open)
{
	WrittenTable fresh = {.relid = relid,.subxact = TopSubTransactionId};
	WrittenTable *table;
	bool		found;

	mlc_writes_any = true;
	if (writes.tables == NULL)
		writes.tables = written_create(TopTransactionContext, 4, NULL);
	if ((table = written_lookup(writes.tables, relid)) != NULL)
		return table;
	if (open)
		fresh.relation = open->relation;
	else if (OidIsValid(get_rel_type_id(relid)) && get_rel_persistence(relid) == RELPERSISTENCE_PERMANENT)
		fresh.relation = mlc_readtag_relation(MyDatabaseId, mlc_watched_root(relid));
	table = written_insert(writes.tables, relid, &found);
	fresh.status = table->status;
	*table = fresh;
	return table;
}

static void
count_row(WrittenTable *table)
{
	SubTransactionId subxact = GetCurrentSubTransactionId();

	if (table->subxact != subxact)
	{
		RowsBefore	before = {subxact, table->relid, table->rows};

		writes.undo = mlc_grow(TopTransactionContext, writes.undo, writes.nundo, &writes.undo_size, sizeof(RowsBefore));
		writes.undo[writes.nundo++] = before;
		table->subxact = subxact;
	}
	table->rows++;
	writes.rows++;
}

void
mlc_writes_row(Relation relation, TupleTableSlot *row, TupleTableSlot *updated)
{
	const MlcWatched *watched = mlc_watched_all(relation);
	WrittenTable *table = table_of(watched->relid, watched);
	uint64		columns = mlc_watched_changes(watched, row, updated);

	table->columns |= columns;
	table->overflow |= table->rows >= MLC_WATCHED_ROWS || table->tags > MLC_WATCHED_NAMES || writes.ntags > MAX_TAGS;
	if (!table->overflow)
	{
		int			count;
		const uint64 *names = mlc_watched_names(watched, row, updated, columns, &count);

		bool		logged = mlc_log_row(watched, row, updated, columns);

		/* The first name is that of all rows. */
		table->logged |= logged ? columns : 0;
		for (int i = logged; i < count; i++)
			table->tags += add_tag(names[i], columns);
	}
	count_row(table);
}

void
mlc_writes_abort_subxact(SubTransactionId subxact)
{
	while (writes.nundo > 0 && writes.undo[writes.nundo - 1].subxact >= subxact && !MLC_FAULT_SKIP("results-savepoint"))
	{
		const RowsBefore *before = &writes.undo[--writes.nundo];
		WrittenTable *table = table_of(before->relid, NULL);

		writes.rows -= table->rows - before->rows;
		table->rows = before->rows;
	}
}

/* Makes the tags from this place on count for readers, here and on standbys. */
static void
count_in(int first)
{
	MlcWrittenTag *tags = writes.tags ? writes.tags + first : NULL;

	if (writes.stamped)
		mlc_replay_log(tags, writes.ntags - first);
	if (writes.prepares && !MLC_FAULT_SKIP("results-prepared"))
		mlc_prepared_count_in(GetTopTransactionId(), tags, writes.ntags - first);
	else if (tags != NULL)
	{
		mlc_stamps_count_in(tags, writes.ntags - first);
		writes.counted = writes.ntags;
	}
}

void
mlc_writes_everything(void)
{
	bool		is_late = writes.sealed && !writes.unknown;

	mlc_commit_has_work = mlc_writes_any = writes.unknown = true;
	if (is_late && writes.stamped)
	{
		append_tag(MLC_NAME_DATABASE(MyDatabaseId), MLC_COLUMNS_ALL);
		count_in(writes.ntags - 1);
	}
}

bool
mlc_writes_begin_statement(void)
{
	/* Another extension's callback may write after ours has run. */
	if (unlikely(writes.sealed || !pgstat_track_counts))
		mlc_writes_everything();
	return !writes.unknown;
}

void
mlc_writes_name(uint64 name, uint64 columns)
{
	if (mlc_shared == NULL || !mlc_writes_begin_statement())
		return;
	(void) add_tag(name, columns);
	(void) add_tag(MLC_NAME_DDL(MyDatabaseId), MLC_COLUMNS_ALL);
}

void
mlc_writes_tag(uint64 name)
{
	if (mlc_writes_begin_statement())
		(void) add_tag(name, MLC_COLUMNS_ALL);
}

/* Runs the variable "counts" through what the statistics know of this transaction's writes. */
#define foreach_written() \
	for (PgStat_SubXactStatus *level = pgstat_get_xact_stack_level(GetCurrentTransactionNestLevel()); level; level = level->prev) \
		for (PgStat_TableXactStatus *counts = level->first; counts; counts = counts->next)

bool
mlc_writes_concern(const MlcReadTag *tags, int ntags)
{
	if (!TransactionIdIsValid(GetTopTransactionIdIfAny()) || MLC_FAULT_SKIP("results-own-writes"))
		return false;
	if (!mlc_writes_begin_statement())
		return true;
	foreach_written()
	{
		Oid			relid = MLC_STATS_RELID(counts->parent);
		MlcReadTag	relation = {0};

		/* What its DDL means is found out only at its commit. */
		if (relid < FirstNormalObjectId)
			return true;
		relation.name = table_of(relid, NULL)->relation;
		if (ntags > 0 && bsearch(&relation, tags, ntags, sizeof(MlcReadTag), mlc_readtag_compare))
			return true;
	}
	return false;
}

void
mlc_writes_roles(void)
{
	mlc_writes_any = writes.roles = true;
}

void
mlc_writes_begin_commit(void)
{
	mlc_writes_any = writes.committing = true;
	writes.stamped = mlc_mode_begin_commit();
}

bool
mlc_writes_are_stamped(void)
{
	return writes.stamped;
}

/* Names the tables of which not all rows are named.  "coarse": none are.  True if a catalog was written. */
static bool
name_tables(bool coarse)
{
	bool		has_ddl = false;
	int64		unlisted = writes.rows;
	bool		in_ring = !writes.prepares && mlc_log_before_commit();

	foreach_written()
	{
		Oid			relid = MLC_STATS_RELID(counts->parent);
		const WrittenTable *table = relid < FirstNormalObjectId ? NULL : table_of(relid, NULL);

		has_ddl |= table == NULL;
		if (table == NULL || table->relation == 0)
			continue;
		unlisted -= table->rows;
		if (table->logged != 0)
			(void) add_tag(in_ring ? mlc_readtag_logged(table->relation) : mlc_readtag_rows(table->relation), table->logged);
		if ((counts->truncdropped || counts->tuples_inserted + counts->tuples_updated + counts->tuples_deleted != table->rows) &&
			!MLC_FAULT_SKIP("results-counts"))
			(void) add_tag(counts->truncdropped ? table->relation : mlc_readtag_unseen(table->relation), MLC_COLUMNS_ALL);
		else if (coarse || table->overflow)
			(void) add_tag(mlc_readtag_unseen(table->relation), table->columns);
	}

	/*
	 * The list is internal to PostgreSQL, so it is checked against what we
	 * have seen.
	 */
	writes.unknown |= unlisted != 0;
	return has_ddl;
}

/* Makes the tags cover all that the transaction has changed in its database. */
static void
complete_tags(void)
{
	bool		has_ddl = name_tables(false);

	/* DDL names nothing once the extension is dropped. */
	writes.unknown |= !pgstat_track_counts || (has_ddl && !OidIsValid(mlc_watched_function()));
	if (writes.prepares && writes.ntags >= MLC_PREPARED_TAGS)
	{
		writes.ntags = 0;
		writes.unknown |= name_tables(true) || writes.ntags >= MLC_PREPARED_TAGS;
	}
}

bool
mlc_writes_before_commit(bool prepare)
{
	SharedInvalidationMessage *messages;
	bool		init_file;

	writes.prepares = prepare;
	if (writes.stamped)
		complete_tags();
	if (writes.roles || writes.unknown)
	{
		writes.ntags = 0;
		append_tag(writes.roles ? MLC_NAME_SERVER : MLC_NAME_DATABASE(MyDatabaseId), MLC_COLUMNS_ALL);
	}
	if (writes.stamped || writes.roles)
		count_in(0);
	writes.sealed = true;
	MLC_FAULT("results-before-commit");
	return !prepare && xactGetCommittedInvalidationMessages(&messages, &init_file) > 0;
}

void
mlc_writes_end(bool committed)
{
	if (committed)
		MLC_FAULT("results-before-stamp");
	if (writes.counted > 0)
		mlc_stamps_count_out(writes.tags, writes.counted, committed);
	mlc_log_end(committed ? mlc_stamps_now() : 0);
	if (writes.committing)
		mlc_mode_end_commit();
	memset(&writes, 0, sizeof(writes));
	mlc_writes_any = false;
}
