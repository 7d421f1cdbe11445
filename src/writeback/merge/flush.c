/*-------------------------------------------------------------------------
 *
 * writeback/merge/flush.c
 *	  What sessions, the flusher of their database and the launcher share.
 *
 * Locks: one LWLock, a leaf, which merge() and reads take only for tables with domains.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "base/area.h"
#include "base/atomic.h"
#include "catalog/pg_type.h"
#include "mb/pg_wchar.h"
#include "writeback/merge/flush.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "utils/array.h"
#include "utils/fmgrprotos.h"
#include "utils/timestamp.h"

#define BUCKETS 65536
#define RETRY 100				/* ms until a stuck writer is asked again */
#define UNIX_OFFSET ((POSTGRES_EPOCH_JDATE - UNIX_EPOCH_JDATE) * USECS_PER_DAY)

typedef struct FlushArea
{
	pg_atomic_uint64 clock;
	pg_atomic_uint64 touched[BUCKETS];
	MlcFlushShared databases[MLC_MAX_RELAYS];
	Size		defaults_size;	/* launcher, under the lock */
	char		defaults[MLC_FLUSH_DEFAULTS];	/* likewise */
} FlushArea;

static FlushArea *area = NULL;
static LWLock *lock = NULL;

void
mlc_flush_init(void)
{
	static const MlcArea wanted = {
		.name = "mlcache flush",.on_demand = sizeof(FlushArea),.tranche = "mlcache flush",.memory = (void **) &area,.lock = &lock
	};

	mlc_area_want(&wanted);
}

MlcFlushShared *
mlc_flush_of(MlcRelayShared *relay)
{
	MlcFlushShared *shared = &area->databases[relay - mlc_shared->relays];

	LWLockAcquire(lock, LW_EXCLUSIVE);
	if (shared->dbid != relay->dbid)
	{
		memset(shared, 0, sizeof(*shared));
		ConditionVariableInit(&shared->progress);
	}
	shared->dbid = relay->dbid;
	LWLockRelease(lock);
	return shared;
}

MlcFlushShared *
mlc_flush_here(void)
{
	static MlcFlushShared *here = NULL;

	if (unlikely(here == NULL || here->dbid != MyDatabaseId))
	{
		mlc_segment_require();
		here = mlc_flush_of(mlc_segment_relay(MyDatabaseId, true));
	}
	return here;
}

void
mlc_flush_set_sweep(const MlcFlushSweep *sweep)
{
	MlcFlushShared *shared = mlc_flush_here();

	pg_atomic_fetch_add_u32(&shared->sweeps, 1);
	pg_write_barrier();
	shared->sweep = *sweep;
	pg_atomic_fetch_add_u32(&shared->sweeps, 1);
}

/* A copy that may be torn is replaced by one that begins at the start of the queue. */
void
mlc_flush_get_sweep(MlcFlushSweep *sweep)
{
	MlcFlushShared *shared = mlc_flush_here();
	uint32		before = pg_atomic_read_u32(&shared->sweeps);

	pg_read_barrier();
	*sweep = shared->sweep;
	pg_read_barrier();
	if (before % 2 != 0 || pg_atomic_read_u32(&shared->sweeps) != before)
		memset(sweep, 0, sizeof(*sweep));
}

int64
mlc_flush_stamp(void)
{
	int64		now = GetCurrentTimestamp() + UNIX_OFFSET;

	if (area == NULL)
		return now;
	mlc_atomic_raise(&area->clock, now - 1);
	return pg_atomic_add_fetch_u64(&area->clock, 1);
}

void
mlc_flush_touch(uint32 hash, int64 position)
{
	mlc_atomic_raise(&area->touched[(hash ^ MyDatabaseId) % BUCKETS], position);
}

uint64
mlc_flush_touched(uint32 hash)
{
	return pg_atomic_read_u64(&area->touched[(hash ^ MyDatabaseId) % BUCKETS]);
}

void
mlc_flush_want(void)
{
	MlcFlushShared *shared = mlc_flush_here();
	bool		news = pg_atomic_read_u64(&shared->wanted) <= pg_atomic_read_u64(&shared->retired);

	if (TransactionIdIsValid(GetTopTransactionIdIfAny()))
		pg_atomic_write_u32(&shared->wanted_by, GetTopTransactionIdIfAny());
	mlc_atomic_raise(&shared->wanted, mlc_flush_stamp());
	if (news)
		mlc_segment_wake_launcher();
}

void
mlc_flush_set_defaults(const char *text, Size size)
{
	Assert(size <= MLC_FLUSH_DEFAULTS);
	LWLockAcquire(lock, LW_EXCLUSIVE);
	memcpy(area->defaults, text, size);
	area->defaults_size = size;
	LWLockRelease(lock);
}

char *
mlc_flush_get_defaults(void)
{
	char	   *copy;

	if (area == NULL)
		return pstrdup("");
	LWLockAcquire(lock, LW_SHARED);
	copy = palloc0(area->defaults_size + 1);
	memcpy(copy, area->defaults, area->defaults_size);
	LWLockRelease(lock);
	return copy;
}

int
mlc_flush_count(void)
{
	int			n = 0;

	for (int i = 0; area && i < MLC_MAX_RELAYS; i++)
		n += area->databases[i].dbid != MyDatabaseId && pg_atomic_read_u32(&area->databases[i].pid) != 0;
	return n;
}

/* We wait for it without a lock, so PostgreSQL would not find this deadlock. */
static bool
waits_for_us(pid_t flusher)
{
	ArrayType  *blockers = DatumGetArrayTypeP(DirectFunctionCall1(pg_blocking_pids, Int32GetDatum(flusher)));
	Datum	   *pids;
	int			n;

	deconstruct_array(blockers, INT4OID, sizeof(int32), true, TYPALIGN_INT, &pids, NULL, &n);
	for (int i = 0; i < n; i++)
		if (DatumGetInt32(pids[i]) == MyProcPid)
			return true;
	return false;
}

bool
mlc_flush_await(int patience)
{
	MlcFlushShared *shared = mlc_flush_here();
	uint64		target = mlc_flush_stamp();
	TimestampTz began = GetCurrentTimestamp();
	TimestampTz asked_at = 0;
	uint64		asked = 0;

	for (;;)
	{
		TimestampTz now = GetCurrentTimestamp();
		uint64		tried = pg_atomic_read_u64(&shared->tried);
		pid_t		flusher = pg_atomic_read_u32(&shared->pid);

		pg_read_barrier();
		if (pg_atomic_read_u64(&shared->served) >= target ||
			(TimestampDifferenceExceeds(began, now, patience) &&
			 (flusher == 0 || tried >= target || waits_for_us(flusher))))
			break;
		mlc_flush_want();
		if (tried >= asked && TimestampDifferenceExceeds(asked_at, now, RETRY))
		{
			asked_at = now;
			asked = asked == 0 ? target : (uint64) mlc_flush_stamp();
			mlc_atomic_raise(&shared->asked, asked);
			if (shared->latch)
				SetLatch(shared->latch);
		}
		(void) ConditionVariableTimedSleep(&shared->progress, RETRY, PG_WAIT_EXTENSION);
	}
	ConditionVariableCancelSleep();
	return pg_atomic_read_u64(&shared->served) >= target;
}

void
mlc_flush_report(const char *writer, int64 keys, int64 oldest)
{
	MlcFlushPending *places = mlc_flush_here()->pending;
	MlcFlushPending report = {.keys = keys,.oldest = oldest};
	bool		placed = keys == 0;

	memcpy(report.writer, writer, pg_mbcliplen(writer, strlen(writer), sizeof(report.writer) - 1));
	LWLockAcquire(lock, LW_EXCLUSIVE);
	for (int i = 0; i < MLC_FLUSH_WRITERS; i++)
	{
		if (strcmp(places[i].writer, report.writer) == 0)
			places[i].writer[0] = '\0';
		if (!placed && places[i].writer[0] == '\0')
		{
			places[i] = report;
			placed = true;
		}
	}
	LWLockRelease(lock);
}

MlcFlushPending *
mlc_flush_pending(void)
{
	MlcFlushPending *copy = palloc0(sizeof(MlcFlushPending) * MLC_FLUSH_WRITERS);
	MlcFlushShared *shared;

	if (mlc_segment_my_relay() == NULL)
		return copy;
	shared = mlc_flush_here();
	LWLockAcquire(lock, LW_SHARED);
	memcpy(copy, shared->pending, sizeof(shared->pending));
	LWLockRelease(lock);
	return copy;
}
