/*-------------------------------------------------------------------------
 *
 * lock/forget.c
 *	  Keeps the tables of fence_check() from growing with all names ever used.
 *
 * The keeper deletes old rows, and keeps the highest of their tokens as a low-water mark.
 * A token below the mark is refused, since its rival may be among those rows.
 *
 * The old token of a lock that is held must still be judged exactly, so the lock pins a prefix
 * of names.  The rows that could be rivals of such names stay, and the prefix gets a mark of its
 * own, which stands still while it is pinned.  Only tokens from before Redis was asked for its
 * locks are deleted, so later locks are above the mark.
 *
 * Each guard has such a mark too, for the tokens that its rows carry.  lock/guards.c says which
 * rows are their rivals, or else pins a prefix.
 *
 * Names are compared with a colon at their end, so that a path is a prefix of those below it.
 *
 * The marks are rows of mlcache.fence under names that no lock can have.  Whoever empties
 * that table therefore resets them too.
 *
 * Locks: a heavyweight one that stands for the marks.  A check holds it while it reads them,
 * since an MVCC snapshot would make serializable transactions conflict with each other.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/xact.h"
#include "base/fault.h"
#include "base/list.h"
#include "catalog/namespace.h"
#include "catalog/pg_class.h"
#include "lock/fence.h"
#include "lock/forget.h"
#include "lock/guards.h"
#include "lock/remote.h"
#include "rule/spi.h"
#include "shm/segment.h"
#include "storage/lmgr.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/guc.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/rel.h"
#include "utils/snapmgr.h"
#include "utils/syscache.h"

#define MARK "{forgotten}"		/* alone, or before a pinned prefix */
#define FEW_ROWS 500			/* that are left alone */
#define ROWS_A_STEP 1000		/* between two rounds of renewals */
#define LOOKUPS_A_STEP 4000		/* of names in guarded tables */
#define GRACE 5000				/* ms for which any token is remembered */

/* Lower tokens are of a program's own making, and are never forgotten. */
#define FIRST_TOKEN (INT64CONST(1) << MLC_TOKEN_COUNTER_BITS)

/* A walk over both tables in the order of names. */
typedef struct ForgetPass
{
	int64		horizon;		/* older tokens may go; 0: none is under way */
	TimestampTz drawn_at;		/* of horizon */
	char	   *after;			/* the last name that was looked at */
	int64		kept;			/* rows */
} ForgetPass;

/* ---- in a session ---- */

/* The mark of the first len bytes of the name, or else the value of missing. */
static int64
read_mark(Relation table, Oid index, const char *name, int len, int64 missing)
{
	ScanKeyData key;
	SysScanDesc scan;
	int64		mark = missing;
	bool		isnull;

	ScanKeyInit(&key, 1, BTEqualStrategyNumber, F_TEXTEQ, CStringGetTextDatum(psprintf(MARK "%s", pnstrdup(name, len))));
	scan = systable_beginscan(table, index, true, SnapshotSelf, 1, &key);
	if (HeapTupleIsValid(systable_getnext(scan)))
		mark = DatumGetInt64(slot_getattr(scan->slot, 2, &isnull));
	systable_endscan(scan);
	return mark;
}

static void
count_check(void)
{
	MlcKeeper  *keeper = mlc_registry_keeper();
	bool		due;

	LWLockAcquire(mlc_lock_shared->lock, LW_EXCLUSIVE);
	due = ++keeper->checks == MLC_FORGET_CHECKS;
	LWLockRelease(mlc_lock_shared->lock);
	if (due)
		mlc_segment_wake_launcher();
}

int64
mlc_forget_mark(Relation table, Oid index, const char *name, int64 token)
{
	char	   *path;
	char	   *label;
	int64		mark;

	/* A guard may build such a name from a user's value. */
	if (strncmp(name, MARK, strlen(MARK)) == 0)
		return PG_INT64_MAX;
	if (token < FIRST_TOKEN || mlc_lock_shared == NULL)
		return 0;
	count_check();
	LockDatabaseObject(RelationRelationId, RelationGetRelid(table), 0, ShareLock);
	mark = read_mark(table, index, name, 0, 0);
	path = psprintf("%s:", name);
	for (int len = 1; len <= (int) strcspn(path, "{") && token < mark; len++)
		mark = read_mark(table, index, path, len, mark);
	if (token < mark && (label = mlc_guards_carrier(name, token)) != NULL)
		mark = read_mark(table, index, label, (int) strlen(label), mark);
	UnlockDatabaseObject(RelationRelationId, RelationGetRelid(table), 0, ShareLock);
	return mark;
}

/* ---- in the keeper ---- */

/* InvalidOid if it is missing, or if DDL holds it. */
static Oid
lock_table(const char *name)
{
	Oid			relid = get_relname_relid(name, get_namespace_oid("mlcache", true));

	return OidIsValid(relid) && ConditionalLockRelationOid(relid, RowExclusiveLock) &&
		SearchSysCacheExists1(RELOID, ObjectIdGetDatum(relid)) ? relid : InvalidOid;
}

/* Deletes what may go of the names up to last.  Returns the highest of their tokens, or 0. */
static int64
delete_rows(ForgetPass *pass, const char *table, const char *last, const char *pinned, List *guards)
{
	List	   *tids = NIL;
	int64		highest = 0;
	ListCell   *lc;

	foreach(lc, mlc_spi_run(psprintf("WITH pinned AS MATERIALIZED (SELECT unnest(%s) AS prefix)"
									 " SELECT ctid, name, token FROM mlcache.%s"
									 "  WHERE name COLLATE \"C\" > %s AND name COLLATE \"C\" <= %s"
									 "  AND token >= %lld AND token < %lld AND NOT starts_with(name, '" MARK "')"
									 "  AND name || ':' <> ALL (ARRAY(SELECT DISTINCT left(prefix, n) FROM pinned, generate_series(1, length(prefix)) n"
									 "   WHERE substr(prefix, n, 1) = ':'))"
									 "  AND (SELECT bool_and(left(name || ':', n) NOT IN (TABLE pinned)) FROM generate_series(0, length(name)) n)"
									 "  FOR UPDATE SKIP LOCKED",
									 pinned, table, mlc_spi_text(pass->after), mlc_spi_text(last),
									 (long long) FIRST_TOKEN, (long long) pass->horizon)))
	{
		char	  **row = lfirst(lc);
		int64		token = pg_strtoint64(row[2]);

		if (mlc_guards_need(guards, row[1], token))
			continue;
		tids = lappend(tids, row[0]);
		highest = Max(highest, token);
	}
	(void) mlc_spi_run(psprintf("DELETE FROM mlcache.%s WHERE ctid = ANY ((%s)::tid[])", table, mlc_spi_texts(tids)));
	pass->kept -= list_length(tids);
	return highest;
}

/* A prefix that is newly pinned starts at the lowest mark that has been true of it. */
static void
raise_mark(Oid fence, const char *pinned, int64 mark)
{
	LockDatabaseObject(RelationRelationId, fence, 0, ExclusiveLock);
	(void) mlc_spi_run(psprintf("INSERT INTO mlcache.fence SELECT '" MARK "' || prefix, (SELECT coalesce(min(token), 0) FROM mlcache.fence"
								" WHERE name = ANY (ARRAY(SELECT '" MARK "' || left(prefix, generate_series(0, length(prefix))))))"
								" FROM unnest(%s) prefix ON CONFLICT DO NOTHING", pinned));
	(void) mlc_spi_run(psprintf("DELETE FROM mlcache.fence WHERE name COLLATE \"C\" > '" MARK "' AND starts_with(name COLLATE \"C\", '" MARK "')"
								" AND name NOT IN (SELECT '" MARK "' || unnest(%s))", pinned));
	(void) mlc_spi_run(psprintf("INSERT INTO mlcache.fence AS f VALUES ('" MARK "', %lld)"
								" ON CONFLICT (name) DO UPDATE SET token = greatest(f.token, excluded.token)", (long long) mark));
}

static List *
as_prefixes(List *names)
{
	List	   *prefixes = NIL;

	foreach_ptr(char, name, names)
		prefixes = lappend(prefixes, psprintf("%s:", name));
	return prefixes;
}

/* Goes through the next names, beside the locks that are held.  False: there are none. */
static bool
forget(ForgetPass *pass, Oid fence, List *held)
{
	List	   *prefixes = as_prefixes(held);
	List	   *guards = mlc_guards_find(&prefixes);
	const char *pinned = mlc_spi_texts(prefixes);
	int			step = Min(ROWS_A_STEP, LOOKUPS_A_STEP / Max(list_length(guards), 1));
	char	  **page = linitial(mlc_spi_run(psprintf("SELECT count(*), max(name) FROM ("
													 " (SELECT name COLLATE \"C\" FROM mlcache.fence WHERE name COLLATE \"C\" > %1$s ORDER BY 1 LIMIT %2$d)"
													 " UNION ALL (SELECT name FROM mlcache.fence_shared WHERE name > %1$s ORDER BY 1 LIMIT %2$d)"
													 " ORDER BY 1 LIMIT %2$d) page", mlc_spi_text(pass->after), step)));
	int64		rows = pg_strtoint64(page[0]);
	int64		exclusive;
	int64		shared;

	if (rows == 0)
		return false;
	pass->kept += rows;
	exclusive = delete_rows(pass, "fence", page[1], pinned, guards);
	shared = delete_rows(pass, "fence_shared", page[1], pinned, guards);
	if (exclusive != 0 || shared != 0)
		raise_mark(fence, pinned, Max(exclusive, shared));
	pfree(pass->after);
	pass->after = MemoryContextStrdup(TopMemoryContext, page[1]);
	return true;
}

static void
take_checks(MlcKeeper *keeper, int64 checks)
{
	LWLockAcquire(mlc_lock_shared->lock, LW_EXCLUSIVE);
	keeper->checks -= checks;
	LWLockRelease(mlc_lock_shared->lock);
}

static bool
has_many_rows(void)
{
	return mlc_spi_run(psprintf("SELECT FROM mlcache.fence UNION ALL SELECT FROM mlcache.fence_shared OFFSET %d LIMIT 1",
								FEW_ROWS)) != NIL;
}

bool
mlc_forget_step(MlcKeeper *keeper, bool *hurry)
{
	static ForgetPass pass;
	List	   *names;
	Oid			fence;

	if (pass.horizon == 0 ? keeper->checks < MLC_FORGET_CHECKS :
		!TimestampDifferenceExceeds(pass.drawn_at, GetCurrentTimestamp(), GRACE) && !MLC_FAULT_SKIP("fence-grace"))
		return pass.horizon != 0;
	StartTransactionCommand();
	PushActiveSnapshot(GetTransactionSnapshot());

	/* Renewals must not wait for a standby or a compiler. */
	(void) set_config_option("synchronous_commit", "off", PGC_SUSET, PGC_S_SESSION, GUC_ACTION_LOCAL, true, 0, false);
	(void) set_config_option("jit", "off", PGC_SUSET, PGC_S_SESSION, GUC_ACTION_LOCAL, true, 0, false);
	fence = OidIsValid(lock_table("fence_shared")) ? lock_table("fence") : InvalidOid;
	if (pass.horizon == 0)
	{
		take_checks(keeper, keeper->checks);
		if (OidIsValid(fence) && has_many_rows())
		{
			pass.horizon = mlc_fence_next(false);
			pass.drawn_at = GetCurrentTimestamp();
			pass.after = MemoryContextStrdup(TopMemoryContext, "");
		}
	}
	else if (OidIsValid(fence) && mlc_remote_names(&names) && forget(&pass, fence, names))
		*hurry = true;
	else
	{
		/* The more rows stay, the more checks have to pay for the next pass. */
		take_checks(keeper, pass.kept / 2);
		pfree(pass.after);
		pass.horizon = pass.kept = 0;
	}
	PopActiveSnapshot();
	CommitTransactionCommand();
	return pass.horizon != 0;
}
