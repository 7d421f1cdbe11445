/*-------------------------------------------------------------------------
 *
 * writeback/site/compare_digest.c
 *	  Checksums and hashes of a table's rows, as they were at a cut.
 *
 * What is hashed is the text that batches carry: UTF-8 under pinned formats, with the
 * columns in the asker's order.  A checksum is the sum of its rows' hashes, so no order
 * of rows matters.  The table is scanned directly, so that no policy hides a row, and the
 * output functions run as its owner.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/table.h"
#include "access/tableam.h"
#include "base/compat.h"
#include "catalog/pg_inherits.h"
#include "libpq/pqformat.h"
#include "miscadmin.h"
#include "parser/parse_relation.h"
#include "writeback/site/bytes.h"
#include "writeback/site/compare_digest.h"
#include "writeback/site/compare_recent.h"
#include "writeback/site/state.h"
#include "storage/lock.h"
#include "utils/builtins.h"
#include "utils/jsonb.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"

#define HASH_BITS 40			/* of a value, in an answer with rows */
#define LOOK_FOR_DDL 16384		/* rows between two looks at all locks */
#define LOOK_AROUND 4096		/* rows between two looks for a DROP DATABASE */

typedef struct Digesting
{
	const MlcQuestion *question;
	StringInfo	answer;
	MlcSubject	subject;
	MlcRecent  *recent;
	StringInfoData key;
	StringInfoData value;
	int64		rows;
	uint64	   *sums;			/* NULL: the question is for rows */
} Digesting;

int
mlc_digest_bucket(const MlcBuckets *buckets, uint64 hash)
{
	uint64		prefix = buckets->bits > 0 ? hash >> (64 - buckets->bits) : 0;
	int			low = 0;
	int			high = buckets->count;

	while (low < high)
	{
		int			middle = (low + high) / 2;

		if (buckets->prefixes[middle] == prefix)
			return middle;
		if (buckets->prefixes[middle] > prefix)
			high = middle;
		else
			low = middle + 1;
	}
	return -1;
}

static NullableDatum
value_of(TupleTableSlot *slot, const AttrNumber *attnums, const MlcSiteColumn *column)
{
	NullableDatum value;

	value.value = slot_getattr(slot, attnums[column->number], &value.isnull);
	return value;
}

static uint64
hash_text(Digesting *work, uint64 seed, const char *text)
{
	resetStringInfo(&work->value);
	mlc_bytes_put_string(&work->value, text);
	return mlc_recent_hash(seed, work->value.data, work->value.len);
}

/* The order of an object's members depends on the database's encoding. */
static uint64
hash_json(Digesting *work, uint64 seed, const JsonbValue *value)
{
	JsonbIterator *iterator;
	JsonbIteratorToken token;
	JsonbValue	inner;
	uint64		member = 0;
	uint64		hash = mlc_recent_hash(seed + value->type, NULL, 0);
	uint64		members = 0;

	check_stack_depth();
	if (value->type == jbvString)
		return hash_text(work, hash, pnstrdup(value->val.string.val, value->val.string.len));
	if (value->type == jbvNumeric)
		return hash_text(work, hash, DatumGetCString(DirectFunctionCall1(numeric_out, NumericGetDatum(value->val.numeric))));
	if (value->type != jbvBinary)
		return mlc_recent_hash(hash + (value->type == jbvBool && value->val.boolean), NULL, 0);
	hash += value->val.binary.data->header;
	iterator = JsonbIteratorInit(value->val.binary.data);
	while ((token = JsonbIteratorNext(&iterator, &inner, true)) != WJB_DONE)
	{
		if (token == WJB_ELEM)
			hash = hash_json(work, hash, &inner);
		else if (token == WJB_KEY)
			member = hash_json(work, hash, &inner);
		else if (token == WJB_VALUE)
			members += mlc_recent_hash(hash_json(work, member, &inner), NULL, 0);
	}
	return mlc_recent_hash(hash + members, NULL, 0);
}

/* Hashes a value as it was at the cut, and adds that to an answer with rows. */
static uint64
digest_value(Digesting *work, uint64 seed, const MlcRecentRow *recent, const MlcSiteStep *step, NullableDatum value)
{
	MlcSiteColumn *column = step->column;
	const MlcRecentCell *cell = mlc_recent_cell(recent, column);
	bool		exact = !cell->assigned && !cell->doubtful && cell->added == NULL;
	uint64		hash;

	if (step->verb == MLC_SITE_ADD)
		hash = hash_text(work, seed, mlc_recent_undo(cell, column, mlc_site_table_print(work->subject.table, column, value), &exact));
	else if (!value.isnull && column->merge.type == JSONBOID)
	{
		JsonbValue	whole = {.type = jbvBinary,.val.binary.data = &DatumGetJsonbP(value.value)->root};

		hash = hash_json(work, seed, &whole);
	}
	else if (!value.isnull && column->merge.type == BYTEAOID)
	{
		/* Its text may exceed what can be allocated. */
		bytea	   *bytes = DatumGetByteaPP(value.value);

		hash = mlc_recent_hash(~seed, VARDATA_ANY(bytes), VARSIZE_ANY_EXHDR(bytes));
	}
	else
		hash = hash_text(work, seed, mlc_site_table_print(work->subject.table, column, value));
	if (work->sums == NULL)
		mlc_bytes_put_number(work->answer, exact ? (int64) (hash >> (64 - HASH_BITS)) + MLC_DIGEST_DOUBTFUL + 1 :
							 cell->assigned ? MLC_DIGEST_ASSIGNED : MLC_DIGEST_DOUBTFUL);
	return hash;
}

static void
digest_row(Digesting *work, TupleTableSlot *slot, const AttrNumber *attnums)
{
	const MlcQuestion *question = work->question;
	MlcSiteTable *table = work->subject.table;
	const MlcRecentRow *recent;
	uint64		hash;
	uint64		seed;
	uint64		sum;
	int			bucket;
	ListCell   *lc;

	resetStringInfo(&work->key);
	for (int i = 0; i < table->nkeys; i++)
	{
		char	   *text = mlc_site_table_print(table, &table->columns[i], value_of(slot, attnums, &table->columns[i]));

		if (text == NULL)
			return;				/* such a row stays at its site */
		mlc_bytes_put_string(&work->key, text);
	}
	sum = seed = hash = mlc_recent_hash(question->seed, work->key.data, work->key.len);
	if ((bucket = mlc_digest_bucket(&question->buckets, hash)) < 0)
		return;
	recent = mlc_recent_row(work->recent, &work->key);
	if (work->sums == NULL)
	{
		if (recent->replaced)
			return;
		mlc_message_put_bytes(work->answer, &work->key);
		mlc_bytes_put_number(work->answer, list_length(work->subject.columns));
	}
	foreach(lc, work->subject.columns)
	{
		MlcSiteStep *step = lfirst(lc);

		/* With one seed for all, values could change places unnoticed. */
		seed = mlc_recent_hash(seed, NULL, 0);
		sum += digest_value(work, seed, recent, step, value_of(slot, attnums, step->column));
	}
	work->rows++;
	if (work->sums)
		work->sums[((uint64) bucket << question->split) + ((hash << question->buckets.bits) >> (64 - question->split))] += sum;
}

/* Nobody has asked for an audit after a migration, so the next migration must not wait for it. */
static void
give_way_to_ddl(const List *relids)
{
	LockData   *all = GetLockStatusData();

	for (int i = 0; i < all->nelements; i++)
	{
		const LOCKTAG *tag = &all->locks[i].locktag;

		if (all->locks[i].waitLockMode == AccessExclusiveLock && tag->locktag_type == LOCKTAG_RELATION &&
			tag->locktag_field1 == MyDatabaseId && list_member_oid(relids, tag->locktag_field2))
			ereport(ERROR,
					(errcode(ERRCODE_LOCK_NOT_AVAILABLE),
					 errmsg("the audit has given way to a statement that needs its table")));
	}
}

static void
scan(Digesting *work, Oid relid, const List *locked)
{
	MlcSiteTable *table = work->subject.table;
	Relation	relation = table_open(relid, AccessShareLock);
	MemoryContext context = AllocSetContextCreate(CurrentMemoryContext, "mlcache digest", ALLOCSET_DEFAULT_SIZES);
	AttrNumber *attnums = palloc(table->ncolumns * sizeof(AttrNumber));
	TupleTableSlot *slot = table_slot_create(relation, NULL);
	TableScanDesc rows = mlc_table_beginscan(relation, GetActiveSnapshot());

	for (int i = 0; i < table->ncolumns; i++)
		attnums[i] = (AttrNumber) attnameAttNum(relation, table->columns[i].merge.name, false);
	for (int64 n = 1; table_scan_getnextslot(rows, ForwardScanDirection, slot); n++)
	{
		MemoryContext old = MemoryContextSwitchTo(context);

		CHECK_FOR_INTERRUPTS();
		if (n % LOOK_AROUND == 0)
			mlc_message_pause(0);
		if (n % LOOK_FOR_DDL == 1 && work->subject.after_migration)
			give_way_to_ddl(locked);
		digest_row(work, slot, attnums);
		MemoryContextSwitchTo(old);
		MemoryContextReset(context);
	}
	ExecDropSingleTupleTableSlot(slot);
	table_endscan(rows);
	table_close(relation, NoLock);
	MemoryContextDelete(context);
}

/* They are listed even if they are gone, or the asker would miss them. */
static void
put_replaced(Digesting *work)
{
	HASH_SEQ_STATUS status;
	MlcRecentRow *row;

	hash_seq_init(&status, work->recent->rows);
	while ((row = hash_seq_search(&status)) != NULL)
	{
		if (!row->replaced || mlc_digest_bucket(&work->question->buckets, row->hash) < 0)
			continue;
		mlc_message_put_bytes(work->answer, row->key);
		mlc_bytes_put_number(work->answer, -1);
	}
}

static void
digest(void *argument)
{
	Digesting  *work = argument;
	const MlcQuestion *question = work->question;
	size_t		parts = (size_t) question->buckets.count << question->split;
	List	   *relids;
	Oid			relid;
	ListCell   *lc;

	resetStringInfo(work->answer);
	initStringInfo(&work->key);
	initStringInfo(&work->value);
	work->rows = 0;
	work->sums = question->kind == MLC_QUESTION_SUMS ? palloc0(parts * sizeof(uint64)) : NULL;
	work->subject = mlc_message_subject(question);
	relid = work->subject.table->relid;
	relids = get_rel_relkind(relid) == RELKIND_RELATION ? list_make1_oid(relid) :
		find_all_inheritors(relid, AccessShareLock, NULL);
	if (question->kind == MLC_QUESTION_ROWS)
		mlc_site_fault("site-audit-rows");

	/* An earlier snapshot would find a table empty that was rewritten. */
	PushCopiedSnapshot(GetLatestSnapshot());
	work->recent = mlc_recent_read(work->subject.table, question->cut, question->seed);
	mlc_site_table_become(work->subject.table);
	foreach(lc, relids)
		if (get_rel_relkind(lfirst_oid(lc)) == RELKIND_RELATION)
		scan(work, lfirst_oid(lc), relids);
	mlc_site_table_become(NULL);
	PopActiveSnapshot();

	if (work->sums == NULL)
	{
		put_replaced(work);
		return;
	}
	mlc_bytes_put_number(work->answer, work->rows);
	for (size_t i = 0; i < parts; i++)
		pq_sendint64(work->answer, work->sums[i]);
}

/* If this site has found the table to differ, that may be over. */
static void
outdate(void *argument)
{
	Digesting  *work = argument;

	(void) mlc_site_query("UPDATE mlcache.site_audits SET outdated = true WHERE relation = $1::oid AND differing > 0",
						  "i", (int64) mlc_message_subject(work->question).table->relid);
}

StringInfo
mlc_digest_answer(const MlcQuestion *question)
{
	Digesting	work = {.question = question,.answer = makeStringInfo()};

	/* The asker must still be waiting to hear of a lock that is in the way. */
	mlc_message_run(question->kind == MLC_QUESTION_MENDED ? outdate : digest, &work, question->patience / 2);
	return work.answer;
}
