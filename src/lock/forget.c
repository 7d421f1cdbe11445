/*-------------------------------------------------------------------------
 *
 * lock/forget.c
 *	  Keeps the tables of fence_check() from growing with all names ever used.
 *
 * The keeper deletes old rows, and keeps the highest of their tokens as a low-water mark.
 * A token below the mark is refused, since its rival may be among those rows.
 *
 * A lock that is held may have such a token.  So the rows that could be its rivals stay, and
 * its name gets a mark of its own, which stands still while the name is held.  Only tokens
 * from before Redis was asked for these names are deleted, so later locks are above the mark.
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
#include "catalog/namespace.h"
#include "catalog/pg_class.h"
#include "lock/fence.h"
#include "lock/forget.h"
#include "lock/remote.h"
#include "rule/spi.h"
#include "shm/segment.h"
#include "storage/lmgr.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/guc.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"
#include "utils/snapmgr.h"
#include "utils/syscache.h"

#define MARK "{forgotten}"		/* alone, or before the name of a lock */
#define FEW_ROWS 500			/* that are left alone */
#define ROWS_A_STEP 1000		/* between two rounds of renewals */
#define GRACE 5000				/* ms for which any token is remembered */

/* Lower tokens are of a program's own making, and are never forgotten. */
#define FIRST_TOKEN (INT64CONST(1) << MLC_TOKEN_COUNTER_BITS)

#define PATHS_OF(name) \
	"string_to_array(" name ", ':') parts, generate_subscripts(parts, 1) depth"
#define PATH "array_to_string(parts[:depth], ':')"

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
	due = keeper->checks < MLC_FORGET_CHECKS && ++keeper->checks == MLC_FORGET_CHECKS;
	LWLockRelease(mlc_lock_shared->lock);
	if (due)
		mlc_segment_wake_launcher();
}

int64
mlc_forget_mark(Relation table, Oid index, const char *name, int64 token)
{
	int64		mark;

	if (token < FIRST_TOKEN || mlc_lock_shared == NULL)
		return 0;
	count_check();
	LockDatabaseObject(RelationRelationId, RelationGetRelid(table), 0, ShareLock);
	mark = read_mark(table, index, name, 0, 0);
	for (int len = (int) strlen(name); len > 0 && token < mark; len--)
		if (name[len] == '\0' || name[len] == ':')
			mark = read_mark(table, index, name, len, mark);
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

/* held is SQL for an array of names.  Returns how many rows went, and raises *mark. */
static int
delete_rows(const char *table, const char *held, int64 horizon, int64 *mark)
{
	char	  **result = linitial(mlc_spi_run(psprintf("WITH held AS MATERIALIZED (SELECT unnest(%s) AS name),"
													   " gone AS (DELETE FROM mlcache.%s WHERE ctid = ANY (ARRAY(SELECT ctid FROM mlcache.%s f"
													   "  WHERE token >= %lld AND token < %lld AND NOT starts_with(name, '" MARK "')"
													   "  AND name NOT IN (SELECT " PATH " FROM held, " PATHS_OF("held.name") ")"
													   "  AND (SELECT bool_and(" PATH " NOT IN (TABLE held)) FROM " PATHS_OF("f.name") ")"
													   "  LIMIT %d FOR UPDATE SKIP LOCKED)) RETURNING token)"
													   " SELECT count(*), coalesce(max(token), 0) FROM gone",
													   held, table, table, (long long) FIRST_TOKEN, (long long) horizon, ROWS_A_STEP)));
	int64		highest = pg_strtoint64(result[1]);

	*mark = Max(*mark, highest);
	return pg_strtoint32(result[0]);
}

/* Returns whether there may be more to delete. */
static bool
forget(Oid fence, List *names, int64 horizon)
{
	const char *held = mlc_spi_texts(names);
	int64		mark = 0;
	int			gone = delete_rows("fence", held, horizon, &mark) + delete_rows("fence_shared", held, horizon, &mark);

	if (gone == 0)
		return false;
	LockDatabaseObject(RelationRelationId, fence, 0, ExclusiveLock);
	(void) mlc_spi_run(psprintf("DELETE FROM mlcache.fence WHERE name COLLATE \"C\" > '" MARK "' AND starts_with(name COLLATE \"C\", '" MARK "')"
								" AND name NOT IN (SELECT '" MARK "' || unnest(%s))", held));
	(void) mlc_spi_run(psprintf("INSERT INTO mlcache.fence SELECT '" MARK "' || unnest(%s),"
								" coalesce((SELECT token FROM mlcache.fence WHERE name = '" MARK "'), 0) ON CONFLICT DO NOTHING", held));
	(void) mlc_spi_run(psprintf("INSERT INTO mlcache.fence AS f VALUES ('" MARK "', %lld)"
								" ON CONFLICT (name) DO UPDATE SET token = greatest(f.token, excluded.token)", (long long) mark));
	return gone >= ROWS_A_STEP;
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
	static int64 horizon = 0;	/* older tokens may go; 0: nothing is under
								 * way */
	static TimestampTz drawn_at;
	List	   *names;
	Oid			fence;

	if (horizon == 0 ? keeper->checks < MLC_FORGET_CHECKS :
		!TimestampDifferenceExceeds(drawn_at, GetCurrentTimestamp(), GRACE) && !MLC_FAULT_SKIP("fence-grace"))
		return horizon != 0;
	StartTransactionCommand();
	PushActiveSnapshot(GetTransactionSnapshot());

	/* Renewals must not wait for a standby or a compiler. */
	(void) set_config_option("synchronous_commit", "off", PGC_SUSET, PGC_S_SESSION, GUC_ACTION_LOCAL, true, 0, false);
	(void) set_config_option("jit", "off", PGC_SUSET, PGC_S_SESSION, GUC_ACTION_LOCAL, true, 0, false);
	fence = OidIsValid(lock_table("fence_shared")) ? lock_table("fence") : InvalidOid;
	if (horizon == 0)
	{
		LWLockAcquire(mlc_lock_shared->lock, LW_EXCLUSIVE);
		keeper->checks = 0;
		LWLockRelease(mlc_lock_shared->lock);
		horizon = OidIsValid(fence) && has_many_rows() ? mlc_fence_next(false) : 0;
		drawn_at = GetCurrentTimestamp();
	}
	else if (OidIsValid(fence) && mlc_remote_names(&names) && forget(fence, names, horizon))
		*hurry = true;
	else
		horizon = 0;
	PopActiveSnapshot();
	CommitTransactionCommand();
	return horizon != 0;
}
