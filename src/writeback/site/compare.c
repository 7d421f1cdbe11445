/*-------------------------------------------------------------------------
 *
 * writeback/site/compare.c
 *	  Compares a shared table with the other sites, and mends it.
 *
 * Rows fall into buckets by the hashes of their keys.  All sites give a checksum for each
 * bucket, and those that differ are split and asked for again, until they hold a few rows.
 * Then the sites list these rows, with a hash for each column.  So what travels grows with
 * the differences, and with the logarithm of the table's size.
 *
 * Every question has a cut of its own (writeback/site/compare_recent.c), and no site keeps a
 * snapshot between two of them.  A lasting difference shows at every cut.  A write that is
 * on its way may make a bucket differ, but not a listed row, since it is marked there.
 *
 * To mend a row is to restate it, which keeps concurrent writes (writeback/site/restate.c).
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/hash.h"
#include "common/pg_prng.h"
#include "lib/qunique.h"
#include "libpq/pqformat.h"
#include "writeback/merge/flush.h"
#include "writeback/site/bytes.h"
#include "writeback/site/compare.h"
#include "writeback/site/compare_digest.h"
#include "writeback/site/compare_recent.h"
#include "writeback/site/outbox.h"
#include "writeback/site/state.h"
#include "writeback/site/store.h"
#include "utils/memutils.h"
#include "utils/timestamp.h"

#define MAX_BUCKETS 65536		/* in one question */
#define MAX_BITS 48
#define FEW_ROWS 4				/* in a bucket that is not split further */
#define ROUNDS 4				/* in which a row is looked at */
#define MEND_ROWS 2000			/* in one batch */
#define ENOUGH 1000				/* differing rows that end the audit after a
								 * migration */
#define POLL 20					/* ms */

typedef struct CompareSite
{
	const char *id;
	const char *name;
	const char *reason;			/* why it is left out; NULL: it is not */
	StringInfo	answer;			/* to the last question */
	int64		differing;		/* rows that still do */
} CompareSite;

/* A row at one site. */
typedef struct CompareCopy
{
	/* in the last answer */
	bool		replaced;
	int64	   *hashes;			/* NULL: there is no row */

	/* in all rounds */
	const char *class;			/* NULL: it has not differed */
	Bitmapset  *columns;
	bool		differs;		/* when it could last be told */
} CompareCopy;

typedef struct CompareRow
{
	uint64		hash;
	StringInfo	key;
	bool		settled;
	bool		exists;			/* at this site */
	const char *obstacle;		/* why it was not restated */
	CompareCopy copies[FLEXIBLE_ARRAY_MEMBER];	/* by site */
} CompareRow;

typedef struct Comparing
{
	MlcComparison *comparison;
	MemoryContext context;		/* lasts to the end */
	MlcQuestion question;		/* what all questions have in common */
	MlcTemplate *template;
	List	   *columns;		/* names */
	int			nsites;
	CompareSite *sites;			/* this one comes first */
	bool		any_silent;		/* one has a question, and gives no answer */
} Comparing;

/* A question that a site has not answered. */
typedef struct CompareSilence
{
	Comparing  *work;
	const MlcQuestion *question;
} CompareSilence;

/* A range of rows to mend. */
typedef struct CompareMending
{
	Comparing  *work;
	List	   *rows;
	int			from;
	bool		sealed;
} CompareMending;

/* ---- asking ---- */

static bool
is_awaited(const CompareSite *site)
{
	return site->reason == NULL && site->answer == NULL;
}

static int
count_others(const Comparing *work)
{
	int			count = 0;

	for (int i = 1; i < work->nsites; i++)
		count += work->sites[i].reason == NULL;
	return count;
}

static void
explain_silence(void *argument)
{
	CompareSilence *silence = argument;
	Comparing  *work = silence->work;

	for (int i = 1; i < work->nsites; i++)
	{
		CompareSite *site = &work->sites[i];
		bool		arrived;

		if (!is_awaited(site))
			continue;
		arrived = mlc_site_query("SELECT FROM mlcache.sites WHERE id = $1 AND confirmed >= $2",
								 "ti", site->id, silence->question->number)->numvals > 0;
		work->any_silent |= arrived;
		site->reason = arrived ?
			"The site has received the audit's request, but has not answered within mlcache.audit_timeout. It may lack a worker process, or be busy." :
			"The site has not acknowledged the audit's request within mlcache.audit_timeout. It is unreachable or behind.";
	}
}

/* Gets the answers of all sites, and leaves out those that give none. */
static void
ask(Comparing *work, MlcQuestion question)
{
	StringInfo	ids = makeStringInfo();
	CompareSilence silence = {work, &question};
	TimestampTz deadline;
	bool		late = false;

	for (int i = 1; i < work->nsites; i++)
	{
		work->sites[i].answer = NULL;
		if (work->sites[i].reason == NULL)
			appendStringInfo(ids, "%s\"%s\"", ids->len ? ", " : "", work->sites[i].id);
	}
	mlc_message_ask(&question, psprintf("[%s]", ids->data));
	deadline = TimestampTzPlusMilliseconds(GetCurrentTimestamp(), question.patience);
	work->sites[0].answer = mlc_digest_answer(&question);
	while (!late)
	{
		bool		waiting = false;

		late = GetCurrentTimestamp() >= deadline;
		for (int i = 1; i < work->nsites; i++)
		{
			CompareSite *site = &work->sites[i];
			char	   *reason = NULL;

			if (is_awaited(site))
				site->answer = mlc_message_collect(&question, site->id, &reason);
			if (reason)
				site->reason = MemoryContextStrdup(work->context, reason);
			waiting |= is_awaited(site);
		}
		if (!waiting)
			return;
		mlc_message_pause(POLL);
	}
	mlc_message_run(explain_silence, &silence, question.patience);
}

/* ---- rows ---- */

static CompareRow *
find_row(Comparing *work, HTAB *rows, StringInfo key)
{
	uint64		hash = mlc_recent_hash(work->question.seed, key->data, key->len);
	bool		found;
	CompareRow *row = hash_search(rows, &hash, HASH_ENTER, &found);

	if (!found)
	{
		row->key = key;
		row->settled = row->exists = false;
		row->obstacle = NULL;
		memset(row->copies, 0, work->nsites * sizeof(CompareCopy));
	}
	return row;
}

static void
read_rows(Comparing *work, HTAB *rows, int site)
{
	StringInfo	in = work->sites[site].answer;

	while (in && in->cursor < in->len)
	{
		CompareCopy *copy = &find_row(work, rows, mlc_message_bytes(in))->copies[site];

		if ((copy->replaced = mlc_bytes_number(in) < 0))
			continue;
		copy->hashes = palloc(list_length(work->columns) * sizeof(int64));
		for (int i = 0; i < list_length(work->columns); i++)
			copy->hashes[i] = mlc_bytes_number(in);
	}
}

/* A write at any site will reach all, so what it touches is compared nowhere. */
static void
spread_marks(const Comparing *work, CompareRow *row)
{
	CompareCopy *ours = &row->copies[0];

	for (int site = 1; site < work->nsites; site++)
	{
		const CompareCopy *theirs = &row->copies[site];

		ours->replaced |= theirs->replaced;
		for (int i = 0; ours->hashes && theirs->hashes && i < list_length(work->columns); i++)
			if (theirs->hashes[i] == MLC_DIGEST_ASSIGNED)
				ours->hashes[i] = MLC_DIGEST_ASSIGNED;
	}
}

/* Compares another site's copy with ours.  False: a later cut may tell more. */
static bool
judge(const Comparing *work, const CompareCopy *ours, CompareCopy *theirs)
{
	const char *class = NULL;
	bool		settled = true;

	if (ours->replaced)
		return false;
	if ((ours->hashes == NULL) != (theirs->hashes == NULL))
		class = ours->hashes ? "missing" : "extra";
	for (int i = 0; ours->hashes && theirs->hashes && i < list_length(work->columns); i++)
	{
		int64		least = Min(ours->hashes[i], theirs->hashes[i]);

		settled &= least != MLC_DIGEST_DOUBTFUL;
		if (least <= MLC_DIGEST_DOUBTFUL || ours->hashes[i] == theirs->hashes[i])
			continue;
		class = "differs";
		if (theirs->class == NULL || theirs->columns != NULL)
			theirs->columns = bms_add_member(theirs->columns, i);
	}
	if (theirs->class == NULL)
		theirs->class = class;
	if (class || settled)
		theirs->differs = class != NULL;
	return settled;
}

/* Why the row must not be restated, or NULL. */
static const char *
find_obstacle(const Comparing *work, MlcSiteTable *table, const CompareRow *row)
{
	MlcSiteRow *stored = mlc_site_row_make(table, row->key);

	(void) mlc_site_row_key(stored);
	if (mlc_bytes_garbled)
		return "The encoding of this database lacks a character of the key.";

	/* A silent site would remove the row, too, without having been compared. */
	if (!row->exists)
		return work->any_silent ? "Rows are not removed while a site has the audit's request and does not answer." : NULL;

	/* The flusher looks the row up, and would say that it is gone. */
	mlc_site_store_read(stored);
	return stored->exists ? NULL : "The row is not found by its key here. It was deleted meanwhile, or an index is damaged.";
}

static void
restate(void *argument)
{
	CompareMending *mending = argument;
	MlcSiteTable *table = mlc_message_subject(&mending->work->question).table;

	mlc_site_table_become(table);
	for (int i = mending->from; i < Min(mending->from + MEND_ROWS, list_length(mending->rows)); i++)
	{
		CompareRow *row = list_nth(mending->rows, i);

		if ((row->obstacle = find_obstacle(mending->work, table, row)) == NULL)
			mlc_outbox_restate(table, row->key, NULL);
	}
	mlc_site_table_become(NULL);
}

static void
look_at_outbox(void *argument)
{
	CompareMending *mending = argument;

	mending->sealed = mlc_site_query("SELECT FROM mlcache.site_outbox WHERE relation = $1::oid AND event = $2::\"char\" LIMIT 1", "it",
									 (int64) mending->work->comparison->relid, psprintf("%c", MLC_OUTBOX_RESTATE))->numvals == 0;
}

/* All sites apply one batch before the next is made, so none is kept busy. */
static void
mend(Comparing *work, List *rows)
{
	CompareMending mending = {.work = work,.rows = rows};
	MlcQuestion question = work->question;

	question.kind = MLC_QUESTION_MENDED;
	for (; mending.from < list_length(rows) && count_others(work) > 0; mending.from += MEND_ROWS)
	{
		TimestampTz deadline = TimestampTzPlusMilliseconds(GetCurrentTimestamp(), question.patience);

		mlc_message_run(restate, &mending, question.patience);
		do
		{
			mlc_message_pause(POLL);
			mlc_message_run(look_at_outbox, &mending, question.patience);
		} while (!mending.sealed && GetCurrentTimestamp() < deadline);
		ask(work, question);
	}
}

static int
compare_prefixes(const void *a, const void *b)
{
	return (*(const uint64 *) a > *(const uint64 *) b) - (*(const uint64 *) a < *(const uint64 *) b);
}

/* Compares the rows of the buckets once.  Returns those to look at again. */
static MlcBuckets
examine(Comparing *work, HTAB *rows, MlcBuckets buckets, bool may_mend)
{
	MlcQuestion question = work->question;
	MlcBuckets	again = {.bits = MAX_BITS};
	List	   *going = NIL;
	List	   *staying = NIL;
	HASH_SEQ_STATUS status;
	CompareRow *row;

	question.kind = MLC_QUESTION_ROWS;
	question.buckets = buckets;
	ask(work, question);
	for (int i = 0; i < work->nsites; i++)
		read_rows(work, rows, i);
	again.prefixes = palloc(hash_get_num_entries(rows) * sizeof(uint64));
	hash_seq_init(&status, rows);
	while ((row = hash_seq_search(&status)) != NULL)
	{
		bool		differs = false;

		if (mlc_digest_bucket(&buckets, row->hash) < 0)
			continue;
		spread_marks(work, row);
		row->settled = true;
		row->exists = row->copies[0].hashes != NULL;
		for (int i = 1; i < work->nsites; i++)
		{
			if (work->sites[i].reason)
				continue;
			row->settled &= judge(work, &row->copies[0], &row->copies[i]);
			differs |= row->copies[i].differs;
		}
		differs &= may_mend && !row->copies[0].replaced && row->obstacle == NULL;
		if (differs && row->exists)
			staying = lappend(staying, row);
		else if (differs)
			going = lappend(going, row);
		if (differs || !row->settled)
			again.prefixes[again.count++] = row->hash >> (64 - MAX_BITS);
		for (int i = 0; i < work->nsites; i++)
		{
			row->copies[i].replaced = false;
			row->copies[i].hashes = NULL;
		}
	}

	/* Rows that must go come first, since they may hold unique values. */
	mend(work, list_concat(going, staying));
	qsort(again.prefixes, again.count, sizeof(uint64), compare_prefixes);
	again.count = (int) qunique(again.prefixes, again.count, sizeof(uint64), compare_prefixes);
	return again;
}

/* The key in Redis, or the values where they make none. */
static char *
render_key(const Comparing *work, const CompareRow *row)
{
	StringInfoData in = *row->key;
	const char *values[MLC_KEY_MAX_COLUMNS] = {0};
	StringInfo	key = makeStringInfo();

	for (int i = 0; i < work->template->ncolumns; i++)
		values[i] = mlc_bytes_name(&in);
	if (mlc_key_render(work->template, values, key) != MLC_RENDER_OK)
		for (int i = 0; i < work->template->ncolumns; i++)
			appendStringInfo(key, "%s%s", i ? ", " : "", values[i]);
	return key->data;
}

static void
report_row(Comparing *work, const CompareRow *row)
{
	MlcComparison *comparison = work->comparison;

	comparison->unsettled += !row->settled;
	for (int i = 1; i < work->nsites; i++)
	{
		const CompareCopy *copy = &row->copies[i];
		MlcDifference difference = {.site = work->sites[i].name,.class = copy->class};

		if (copy->class == NULL)
			continue;
		difference.key = render_key(work, row);
		for (int j = -1; (j = bms_next_member(copy->columns, j)) >= 0;)
			difference.columns = lappend(difference.columns, list_nth(work->columns, j));
		difference.mended = comparison->repair && !copy->differs;
		if (comparison->repair && copy->differs)
			difference.detail = row->obstacle ? row->obstacle :
				"It still differs. A table has refused it, as mlcache.rejected tells there or here, or writes have overtaken the repair.";
		work->sites[i].differing += copy->differs;
		comparison->report(&difference, comparison->argument);
	}
}

static void
compare_rows(Comparing *work, MlcBuckets buckets)
{
	Size		size = offsetof(CompareRow, copies) + work->nsites * sizeof(CompareCopy);
	HASH_SEQ_STATUS status;
	CompareRow *row;
	HTAB	   *rows;

	rows = mlc_hash_create(CurrentMemoryContext, "mlcache compared rows", 256, sizeof(uint64), size);
	for (int round = 1; round <= ROUNDS && buckets.count > 0 && count_others(work) > 0; round++)
		buckets = examine(work, rows, buckets, work->comparison->repair && round < ROUNDS);
	hash_seq_init(&status, rows);
	while ((row = hash_seq_search(&status)) != NULL)
		report_row(work, row);
}

/* ---- buckets ---- */

/* Returns the parts of the buckets that differ, and whether they hold few rows. */
static MlcBuckets
split(Comparing *work, MlcBuckets buckets, bool *small)
{
	MlcQuestion question = work->question;
	MlcBuckets	parts = {0};
	int			count;
	int64		most = 0;

	question.kind = MLC_QUESTION_SUMS;
	question.buckets = buckets;
	question.split = buckets.count <= 16 ? 6 : 4;
	ask(work, question);
	count = buckets.count << question.split;
	for (int i = 0; i < work->nsites; i++)
	{
		int64		rows = work->sites[i].answer ? mlc_bytes_number(work->sites[i].answer) : 0;

		if (i == 0 && buckets.bits == 0)
			work->comparison->rows = rows;
		most = Max(most, rows);
	}
	parts.bits = buckets.bits + question.split;
	parts.prefixes = palloc(count * sizeof(uint64));
	for (int part = 0; part < count; part++)
	{
		int64		ours = pq_getmsgint64(work->sites[0].answer);
		bool		differs = false;

		for (int i = 1; i < work->nsites; i++)
			differs |= work->sites[i].answer && pq_getmsgint64(work->sites[i].answer) != ours;
		if (differs)
			parts.prefixes[parts.count++] = (buckets.prefixes[part >> question.split] << question.split) +
				part % (1 << question.split);
	}
	*small = most <= (int64) count * FEW_ROWS || parts.bits >= MAX_BITS;
	return parts;
}

/*
 * Each question costs all sites a scan.  After DEFAULT now() every row differs, and counting
 * them would take hundreds of scans of a large table, which nobody has asked for.
 */
static void
leave_out_differing(Comparing *work)
{
	for (int i = 1; i < work->nsites; i++)
		if (work->sites[i].reason == NULL && work->sites[i].differing >= ENOUGH)
			work->sites[i].reason = "The audit after a migration has stopped counting. mlcache.site_audit() finds all differences.";
}

static void
descend(Comparing *work, MlcBuckets buckets, bool small)
{
	MemoryContext outer = CurrentMemoryContext;
	MemoryContext context = AllocSetContextCreate(outer, "mlcache buckets", ALLOCSET_DEFAULT_SIZES);

	MemoryContextSwitchTo(context);
	for (int done = 0; done < buckets.count && count_others(work) > 0; done += MAX_BUCKETS)
	{
		MlcBuckets	some = {buckets.bits, Min(MAX_BUCKETS, buckets.count - done), buckets.prefixes + done};
		bool		parts_are_small;

		if (small)
			compare_rows(work, some);
		else
		{
			some = split(work, some, &parts_are_small);
			descend(work, some, parts_are_small);
		}
		MemoryContextReset(context);
		if (work->comparison->after_migration && done + MAX_BUCKETS < buckets.count)
			leave_out_differing(work);
	}
	MemoryContextSwitchTo(outer);
	MemoryContextDelete(context);
}

/* ---- a whole comparison ---- */

static void
begin(void *argument)
{
	Comparing  *work = argument;
	MlcSiteTable *table = mlc_site_table_open(work->comparison->relid);
	SPITupleTable *sites;
	MlcKeyError error;
	MemoryContext old;
	Datum		pages;

	if (table == NULL)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("the table is not shared with other sites")));
	pages = mlc_site_field(mlc_site_query("SELECT (sum(pg_table_size(relid)) / 8192)::bigint"
										  " FROM (SELECT relid FROM pg_partition_tree($1::oid) UNION SELECT $1::oid) family",
										  "i", (int64) table->relid), 0, 0);
	sites = mlc_site_query("SELECT id, name FROM mlcache.sites WHERE local OR state IN ('member', 'expected')"
						   " ORDER BY NOT local, id", "");

	old = MemoryContextSwitchTo(work->context);

	/* A scan is allowed a millisecond a page. */
	work->question.patience = work->comparison->timeout + DatumGetInt64(pages);
	work->question.seed = pg_prng_uint64(&pg_global_prng_state);
	mlc_message_set_subject(&work->question, table, work->comparison->after_migration);
	if ((work->template = mlc_key_parse_any(table->merge->rule->key, &error)) == NULL)
		elog(ERROR, "could not parse the key of table %s", table->name);
	for (int i = table->nkeys; i < table->ncolumns; i++)
		work->columns = lappend(work->columns, pstrdup(table->columns[i].merge.name));
	work->nsites = (int) sites->numvals;
	work->sites = palloc0(work->nsites * sizeof(CompareSite));
	for (int i = 0; i < work->nsites; i++)
	{
		work->sites[i].id = mlc_site_text(sites, i, 0);
		work->sites[i].name = mlc_site_text(sites, i, 1);
	}
	MemoryContextSwitchTo(old);
}

static void
record(void *argument)
{
	Comparing  *work = argument;

	for (int i = 1; i < work->nsites; i++)
		(void) mlc_site_query("SELECT mlcache.site_audit_record($1::oid, $2, $3, $4)", "itit",
							  (int64) work->comparison->relid, work->sites[i].name,
							  work->sites[i].differing, work->sites[i].reason);
}

/* After a failover only the flusher knows which numbers a batch may have. */
static void
await_flusher(int timeout)
{
	TimestampTz deadline = TimestampTzPlusMilliseconds(GetCurrentTimestamp(), timeout);

	while (pg_atomic_read_u64(&mlc_flush_here()->rounds) == 0)
	{
		if (GetCurrentTimestamp() >= deadline)
			ereport(ERROR,
					(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
					 errmsg("the flusher of this database has not started")));
		mlc_message_pause(POLL);
	}
}

void
mlc_compare(MlcComparison *comparison)
{
	Comparing	work = {.comparison = comparison,.context = CurrentMemoryContext};
	uint64		prefix = 0;
	MlcBuckets	everything = {0, 1, &prefix};

	await_flusher(comparison->timeout);
	mlc_message_run(begin, &work, comparison->timeout);
	descend(&work, everything, false);
	mlc_message_run(record, &work, work.question.patience);
	comparison->sites = count_others(&work);
	for (int i = 1; i < work.nsites; i++)
	{
		MlcDifference gap = {.site = work.sites[i].name,.class = "not compared",.detail = work.sites[i].reason};

		if (gap.detail)
			comparison->report(&gap, comparison->argument);
	}
}
