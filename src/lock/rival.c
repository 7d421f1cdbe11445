/*-------------------------------------------------------------------------
 *
 * lock/rival.c
 *	  Fencing across paths and modes.
 *
 * fence_check() records exclusive tokens in mlcache.fence and shared ones in
 * mlcache.fence_shared.  The rivals of a check are the rows of its name, of the
 * paths above and of the names below, unless both tokens are shared.
 *
 * Locking a row for each path above would make all accounts queue for "account".
 * So it works as an exclusion constraint does: a check writes its own row first
 * and then looks for rivals with a dirty snapshot.  Of two concurrent checks at
 * least one sees the other, at any isolation level.  The older token is refused
 * and the newer one waits.
 *
 * A check that passes deletes the rows that its own row makes redundant, so
 * shared tokens do not pile up and the names below a path are walked once.  While an old
 * snapshot keeps the deleted rows, a sharer looks only among the newest.
 *
 * Locks: waits for transactions, with no scan open.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "access/tableam.h"
#include "access/xact.h"
#include "base/compat.h"
#include "base/fault.h"
#include "catalog/namespace.h"
#include "catalog/pg_type.h"
#include "lock/fence.h"
#include "lock/forget.h"
#include "lock/lock.h"
#include "lock/rival.h"
#include "miscadmin.h"
#include "rule/spi.h"
#include "storage/bufmgr.h"
#include "storage/lmgr.h"
#include "storage/procarray.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"
#include "utils/snapmgr.h"

/* The columns of both tables. */
#define COLUMN_NAME 1
#define COLUMN_TOKEN 2

#define MAX_DEAD_ROWS 16		/* that a search for redundant rows passes */

typedef struct FenceTable
{
	Relation	relation;
	Relation	index;			/* on the name, in the order of bytes */
	bool		shared;
	List	   *redundant;		/* of ItemPointer */
} FenceTable;

typedef struct RivalSearch
{
	const char *name;
	int64		token;
	int64		newest;			/* of the rivals */
	TransactionId running;		/* one that has checked an older token */
} RivalSearch;

void
mlc_rival_record(const char *name, int64 token)
{
	static const char *const of_sharer = "INSERT INTO mlcache.fence_shared VALUES ($1, $2)";

	/* The row stays locked until the transaction ends, changed or not. */
	static const char *const of_other = "INSERT INTO mlcache.fence AS f VALUES ($1, $2)"
	" ON CONFLICT (name) DO UPDATE SET token = excluded.token WHERE f.token < excluded.token";

	Oid			types[] = {TEXTOID, INT8OID};
	Datum		values[] = {CStringGetTextDatum(name), Int64GetDatum(token)};
	bool		read_only = XactReadOnly;

	mlc_fence_need_primary();
	SPI_connect();

	/*
	 * A reader must shut out older holders too, or one of them could change
	 * what it has read.  Read-only is a promise about the user's data.
	 */
	XactReadOnly = false;
	PG_TRY();
	{
		SPIPlanPtr	plan = mlc_spi_plan(mlc_fence_is_shared(token) ? of_sharer : of_other, lengthof(types), types);

		if (SPI_execute_plan(plan, values, NULL, false, 0) != SPI_OK_INSERT)
			elog(ERROR, "could not record a fencing token");
	}
	PG_FINALLY();
	{
		XactReadOnly = read_only;
	}
	PG_END_TRY();
	SPI_finish();
}

static void
open_table(FenceTable *table, const char *name, bool shared)
{
	Oid			nsp = get_namespace_oid("mlcache", false);

	table->relation = table_open(get_relname_relid(name, nsp), RowExclusiveLock);
	table->index = index_open(get_relname_relid(psprintf("%s_path_idx", name), nsp), AccessShareLock);
	table->shared = shared;
}

/* Another transaction that is writing the scan's row or has locked it, if any. */
static TransactionId
user_of(SysScanDesc scan, HeapTuple tuple, Snapshot dirty)
{
	Buffer		buffer = ((BufferHeapTupleTableSlot *) scan->slot)->buffer;
	TransactionId locker = InvalidTransactionId;

	if (TransactionIdIsValid(dirty->xmin))
		return dirty->xmin;
	if (TransactionIdIsValid(dirty->xmax))
		return dirty->xmax;

	/* A token that is checked again only locks its row, and exclusively. */
	LockBuffer(buffer, BUFFER_LOCK_SHARE);
	if ((tuple->t_data->t_infomask & (HEAP_XMAX_INVALID | HEAP_XMAX_IS_MULTI)) == 0)
		locker = HeapTupleHeaderGetRawXmax(tuple->t_data);
	LockBuffer(buffer, BUFFER_LOCK_UNLOCK);
	if (TransactionIdIsValid(locker) && !TransactionIdIsCurrentTransactionId(locker) &&
		TransactionIdIsInProgress(locker))
		return locker;
	return InvalidTransactionId;
}

/* Looks at the rows of the first len bytes of the name, or at those below. */
static void
look_at(RivalSearch *search, FenceTable *table, int len, bool below)
{
	bool		shared = mlc_fence_is_shared(search->token);
	bool		rivals = !(shared && table->shared);
	bool		covered = search->name[len] == '\0' && (!shared || table->shared);
	ScanDirection direction = rivals ? ForwardScanDirection : BackwardScanDirection;
	int			dead = 0;
	SnapshotData dirty;
	SnapshotData unpruned;
	ScanKeyData keys[2];
	SysScanDesc scan;
	HeapTuple	tuple;

	if (!rivals && !covered)
		return;
	if (below)
	{
		/* The semicolon follows the colon. */
		ScanKeyInit(&keys[0], COLUMN_NAME, BTGreaterEqualStrategyNumber, F_TEXT_GE,
					CStringGetTextDatum(psprintf("%s:", search->name)));
		ScanKeyInit(&keys[1], COLUMN_NAME, BTLessStrategyNumber, F_TEXT_LT,
					CStringGetTextDatum(psprintf("%s;", search->name)));
	}
	else
		ScanKeyInit(&keys[0], COLUMN_NAME, BTEqualStrategyNumber, F_TEXTEQ,
					PointerGetDatum(cstring_to_text_with_len(search->name, len)));
	InitDirtySnapshot(dirty);
	InitNonVacuumableSnapshot(unpruned, GlobalVisTestFor(table->relation));
	scan = systable_beginscan_ordered(table->relation, table->index, rivals ? &dirty : &unpruned,
									  below ? 2 : 1, keys);
	while (dead < MAX_DEAD_ROWS && HeapTupleIsValid(tuple = systable_getnext_ordered(scan, direction)))
	{
		bool		isnull;
		int64		token = DatumGetInt64(slot_getattr(scan->slot, COLUMN_TOKEN, &isnull));
		TransactionId user;
		bool		repeated;

		CHECK_FOR_INTERRUPTS();
		if (!rivals && !table_tuple_satisfies_snapshot(table->relation, scan->slot, &dirty))
		{
			dead++;
			continue;
		}
		user = user_of(scan, tuple, &dirty);
		if (rivals)
			search->newest = Max(search->newest, token);
		if (rivals && token < search->token && TransactionIdIsValid(user))
			search->running = user;

		/* A shared token gets a new row with each check. */
		repeated = table->shared && token == search->token &&
			!TransactionIdIsCurrentTransactionId(HeapTupleHeaderGetXmin(tuple->t_data));
		if (covered && (token < search->token || repeated) && !TransactionIdIsValid(user))
		{
			ItemPointer tid = palloc(sizeof(ItemPointerData));

			*tid = tuple->t_self;
			table->redundant = lappend(table->redundant, tid);
		}
	}
	systable_endscan_ordered(scan);
}

static void
look_through(RivalSearch *search, FenceTable *table)
{
	const char *name = search->name;

	table->redundant = NIL;
	for (const char *colon = strchr(name, ':'); colon; colon = strchr(colon + 1, ':'))
		look_at(search, table, colon - name, false);
	look_at(search, table, strlen(name), false);
	look_at(search, table, strlen(name), true);
}

/* A row that somebody else has touched meanwhile is left alone. */
static void
delete_redundant(FenceTable *table)
{
	TM_FailureData failure;
	ListCell   *lc;

	foreach(lc, table->redundant)
		(void) mlc_table_tuple_delete(table->relation, lfirst(lc),
									  GetCurrentCommandId(true), GetActiveSnapshot(),
									  InvalidSnapshot, false, &failure);
}

static void
check_forgotten(FenceTable *table, const char *name, int64 token)
{
	int64		mark = mlc_forget_mark(table->relation, RelationGetRelid(table->index), name, token);

	if (token < mark && !mlc_lock_lasts(name, token) && !MLC_FAULT_SKIP("fence-mark"))
		ereport(ERROR,
				(errcode(MLC_ERRCODE_FENCED),
				 errmsg("mlcache fencing: lock \"%s\" may have been held by somebody else since", name),
				 errdetail("The lock with token %lld is no longer held. mlcache cannot tell whether a later holder came, because it has deleted its records of tokens up to %lld.",
						   (long long) token, (long long) mark),
				 errhint("Take the lock again, and begin anew.")));
}

static void
open_tables(FenceTable tables[2])
{
	CommandCounterIncrement();
	open_table(&tables[0], "fence", false);
	open_table(&tables[1], "fence_shared", true);
}

static void
close_table(FenceTable *table)
{
	index_close(table->index, AccessShareLock);
	table_close(table->relation, NoLock);
}

bool
mlc_rival_has_newer(const char *name, int64 token)
{
	RivalSearch search = {name, token, 0, InvalidTransactionId};
	FenceTable	tables[2];

	open_tables(tables);
	for (size_t i = 0; i < lengthof(tables); i++)
	{
		look_through(&search, &tables[i]);
		close_table(&tables[i]);
	}
	return search.newest > token;
}

int64
mlc_rival_find(const char *name, int64 token)
{
	/* The last check that passed; a guard may repeat it for every row. */
	static char passed_name[MLC_LOCK_NAME_LEN];
	static int64 passed_token = 0;
	static FullTransactionId passed_in;

	RivalSearch search = {name, token, 0, InvalidTransactionId};
	FenceTable	tables[2];
	bool		refused;

	if (token == passed_token && strcmp(name, passed_name) == 0 &&
		FullTransactionIdEquals(passed_in, GetCurrentFullTransactionId()))
		return 0;

	open_tables(tables);
	for (;;)
	{
		search.running = InvalidTransactionId;
		look_through(&search, &tables[0]);
		look_through(&search, &tables[1]);
		refused = search.newest > token && !mlc_lock_outlasts(name, token, search.newest);
		if (refused || !TransactionIdIsValid(search.running))
			break;
		XactLockTableWait(search.running, NULL, NULL, XLTW_None);
	}
	if (!refused)
		check_forgotten(&tables[0], name, token);
	for (size_t i = 0; i < lengthof(tables); i++)
	{
		if (!refused)
			delete_redundant(&tables[i]);
		close_table(&tables[i]);
	}
	if (refused)
		return search.newest;

	passed_token = strlcpy(passed_name, name, sizeof(passed_name)) < sizeof(passed_name) ?
		token : 0;
	passed_in = GetCurrentFullTransactionId();
	return 0;
}
