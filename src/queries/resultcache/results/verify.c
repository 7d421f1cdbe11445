/*-------------------------------------------------------------------------
 *
 * queries/resultcache/results/verify.c
 *	  mlcache.result_verify: which hits run anyway, and what a difference means.
 *
 * The run takes its snapshots after the entry was found good.  If the entry is
 * still good when the run has ended, the cache claims that no commit up to
 * then has changed it.  So it claims the entry for each of these snapshots,
 * and a difference refutes that.
 *
 * Locks: one guards the giving of counters to a database.  Counting takes
 * none.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xlog.h"
#include "base/area.h"
#include "base/fault.h"
#include "commands/dbcommands.h"
#include "common/pg_prng.h"
#include "l1/l1.h"
#include "miscadmin.h"
#include "queries/resultcache/invalidate/database_mode.h"
#include "queries/resultcache/results/verify.h"
#include "shm/trouble.h"
#include "utils/guc.h"
#include "utils/lsyscache.h"

#define DATABASES 1024
#define LOGGED_BYTES 1024		/* of a statement */

typedef struct VerifyCounts
{
	Oid			dbid;			/* written under the lock */
	pg_atomic_uint64 counts[MLC_VERIFY_COUNTERS];
} VerifyCounts;

typedef struct VerifyTable
{
	uint32		next;			/* databases take the cells in turn */
	VerifyCounts cells[DATABASES];
} VerifyTable;

static VerifyTable *table;
static LWLock *lock;
static double share = 0;		/* mlcache.result_verify */

void
mlc_verify_define_setting(void)
{
	DefineCustomRealVariable("mlcache.result_verify",
							 "The share of the result cache's hits that run anyway, "
							 "and are compared.",
							 "1 is a dry run, in which nothing is served from the cache.",
							 &share, 0, 0, 1,
							 PGC_SUSET, 0, NULL, NULL, NULL);
}

void
mlc_verify_init(void)
{
	static const MlcArea area = {
		.name = "mlcache result_verify",
		.on_demand = sizeof(VerifyTable),
		.tranche = "mlcache result_verify",
		.memory = (void **) &table,
		.lock = &lock
	};

	mlc_area_want(&area);
}

/* ---- counters ---- */

/* NULL if this database has counted nothing. */
static VerifyCounts *
find_counts(void)
{
	static int	cell = 0;

	for (int tried = 0; tried < DATABASES; tried++)
	{
		if (table->cells[cell].dbid == MyDatabaseId)
			return &table->cells[cell];
		cell = (cell + 1) % DATABASES;
	}
	return NULL;
}

static void
zero_counts(VerifyCounts *cell)
{
	for (int i = 0; i < MLC_VERIFY_COUNTERS; i++)
		pg_atomic_write_u64(&cell->counts[i], 0);
}

static VerifyCounts *
make_counts(void)
{
	VerifyCounts *cell;

	LWLockAcquire(lock, LW_EXCLUSIVE);
	cell = find_counts();
	if (cell == NULL)
	{
		cell = &table->cells[table->next++ % DATABASES];
		zero_counts(cell);
		pg_write_barrier();
		cell->dbid = MyDatabaseId;
	}
	LWLockRelease(lock);
	return cell;
}

static void
add_to_counter(MlcVerifyCounter counter, int64 amount)
{
	VerifyCounts *cell = find_counts();

	if (cell == NULL)
		cell = make_counts();
	(void) pg_atomic_fetch_add_u64(&cell->counts[counter], amount);
}

uint64
mlc_verify_counted(MlcVerifyCounter counter)
{
	VerifyCounts *cell = find_counts();

	if (cell == NULL)
		return 0;
	return pg_atomic_read_u64(&cell->counts[counter]);
}

void
mlc_verify_reset(void)
{
	VerifyCounts *cell = find_counts();

	if (cell != NULL)
		zero_counts(cell);
	mlc_trouble_clear(MyDatabaseId, MLC_FINDING_RESULT_MISMATCH, NULL);
}

/* ---- verdicts ---- */

bool
mlc_verify_chooses(int64 saving)
{
	if (share == 0 || pg_prng_double(&pg_global_prng_state) >= share)
		return false;
	MLC_FAULT("verify-chosen");
	add_to_counter(MLC_VERIFY_RUNS, 1);
	add_to_counter(MLC_VERIFY_FORGONE, saving);
	return true;
}

void
mlc_verify_same(void)
{
	add_to_counter(MLC_VERIFY_MATCHES, 1);
}

/* Does the cache claim that the entry is what the finished run had to return? */
static bool
is_exact_for_run(const MlcWithheld *hit)
{
	if (MLC_FAULT_SKIP("verify-exact"))
		return true;
	if (mlc_entry_judge(hit->entry) != MLC_ENTRY_GOOD)
		return false;

	/* While the cache was off, commits have left no stamps. */
	if (hit->generation != mlc_mode_generation())
		return false;

	/* The entry may know a replaced function of which the run has not heard. */
	return mlc_entry_catalogs_are_current();
}

/* Not every reader of health() may see other roles' statements, so only the log has the text. */
static void
report_mismatch(MlcText statement)
{
	const char *database = get_database_name(MyDatabaseId);
	char		masked[LOGGED_BYTES];

	mlc_text_mask(statement, masked, sizeof(masked));
	ereport(LOG_SERVER_ONLY,
			(errcode(ERRCODE_DATA_CORRUPTED),
			 errmsg("mlcache: result mismatch in database \"%s\"", database),
			 errdetail("A cached result differed from a run of its statement, and was removed: %s",
					   masked),
			 errhidestmt(true),
			 errhidecontext(true)));
	(void) mlc_trouble_report(MyDatabaseId, MLC_FINDING_RESULT_MISMATCH, database,
							  "mlcache.result_verify has found a cached result that differed "
							  "from a run of its statement. The server's log has the statement.",
							  RecoveryInProgress() ?
							  "On the primary, exclude the statement's tables from the result cache, or SELECT mlcache.cache_results(false); "
							  "Then here: SELECT mlcache.reset_stats();" :
							  "SELECT mlcache.cache_results(false); SELECT mlcache.reset_stats(); "
							  "-- or leave its tables out, and only reset");
}

void
mlc_verify_differs(const MlcWithheld *hit, bool undetermined, MlcText statement)
{
	if (!is_exact_for_run(hit))
		return;
	if (undetermined)
	{
		add_to_counter(MLC_VERIFY_INCONCLUSIVE, 1);
		return;
	}
	mlc_l1_drop_stamped(hit->key);
	add_to_counter(MLC_VERIFY_MISMATCHES, 1);
	report_mismatch(statement);
}
