/*-------------------------------------------------------------------------
 *
 * invalidate/replay.c
 *	  Stamps on a standby: who reads the tags in WAL, and when.
 *
 * A commit's tags are in its note (invalidate/wal_tags.c).  A standby's ticks are positions in WAL.  Its stamps count
 * once they have every commit up to the record that is being replayed.  A reader that is
 * close catches up by itself, and a worker keeps the gap small.  Replay waits for neither.
 *
 * Whatever is not known outdates more: a commit that wrote rows and has no tags outdates its
 * database, and WAL that cannot be read all databases.
 *
 * Locks: the area's lock guards all but "position", which it only guards for writing.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <fcntl.h>
#include <unistd.h>

#include "access/heapam_xlog.h"
#include "access/transam.h"
#include "access/xact.h"
#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "access/xlogreader.h"
#include "access/xlogrecovery.h"
#include "base/area.h"
#include "base/clock.h"
#include "base/compat.h"
#include "base/fault.h"
#include "base/process.h"
#include "invalidate/replay.h"
#include "invalidate/wal_tags.h"
#include "miscadmin.h"
#include "postmaster/interrupt.h"
#include "storage/fd.h"
#include "storage/ipc.h"
#include "storage/sinval.h"
#include "storage/standbydefs.h"
#include "tcop/tcopprot.h"
#include "utils/memutils.h"
#include "utils/syscache.h"

#define WRITERS 65536
#define SLICE ((uint64) 128 * 1024) /* bytes of WAL that are read under one
									 * lock */
#define MAX_GAP ((uint64) 256 * 1024 * 1024)
#define NAP_MS 10
#define IDLE_NAP_MS 200
#define RESTART_MS 5000
#define WORKER "mlcache WAL reader"

/* A transaction or subtransaction that has written, and whose end has not been read. */
typedef struct ReplayedWriter
{
	TransactionId xid;
	Oid			dbid;			/* where it wrote rows */
	XLogRecPtr	tags;			/* its record of tags, if any */
} ReplayedWriter;

#define SEVERAL_RECORDS PG_UINT64_MAX

typedef struct Replay
{
	pg_atomic_uint64 position;	/* all commits up to here are stamped */
	TimeLineID	timeline;
	TransactionId unknown;		/* this and older ones may lack their cell */
	Latch	   *worker;			/* or NULL; may be read without the lock */
	int64		started_ms;
	ReplayedWriter writers[WRITERS];	/* by xid */
} Replay;

/* A reader of the files in pg_wal, where WAL from the archive is kept too. */
typedef struct WalSource
{
	XLogReaderState *reader;
	XLogRecPtr	end;
	int			file;
	XLogSegNo	segment;
} WalSource;

static Replay *replay;
static LWLock *lock;
static WalSource stream = {.file = -1};

/* This one goes back to the tags of a commit. */
static WalSource lookback = {.file = -1};

PGDLLEXPORT void mlc_replay_main(Datum arg);

static void
attach(void *memory, bool found, LWLockPadded *locks)
{
	replay = memory;
	lock = &locks->lock;
}

void
mlc_replay_init(void)
{
	static const MlcArea area = {.name = WORKER,.on_demand = sizeof(Replay),.tranche = WORKER,.attach = attach};

	mlc_area_want(&area);
}

/* ---- reading WAL ---- */

static void
close_source(WalSource *source)
{
	if (source->file >= 0)
		(void) close(source->file);
	source->file = -1;
}

/* The reader checks the page's address and the record's checksum, which tells a recycled file. */
static int
read_page(XLogReaderState *reader, XLogRecPtr page, int needed, XLogRecPtr record, char *buffer)
{
	WalSource  *source = reader->private_data;
	int			len = (int) Min(XLOG_BLCKSZ, source->end - page);

	if (page + needed > source->end)
		return -1;
	if (source->file < 0 || !XLByteInSeg(page, source->segment, wal_segment_size))
	{
		char		path[MAXPGPATH];

		close_source(source);
		XLByteToSeg(page, source->segment, wal_segment_size);
		XLogFilePath(path, replay->timeline, source->segment, wal_segment_size);
		source->file = BasicOpenFile(path, O_RDONLY | PG_BINARY);
	}
	return source->file >= 0 && pread(source->file, buffer, len, (off_t) XLogSegmentOffset(page, wal_segment_size)) == len ? len : -1;
}

static bool
seek(WalSource *source, XLogRecPtr position, XLogRecPtr end)
{
	/* PostgreSQL 15 must not be asked to begin at the header of a page. */
	if (position % XLOG_BLCKSZ == 0)
		position += XLogSegmentOffset(position, wal_segment_size) == 0 ? SizeOfXLogLongPHD : SizeOfXLogShortPHD;
	source->end = end;
	if (source->reader == NULL)
		source->reader = XLogReaderAllocate(wal_segment_size, NULL, XL_ROUTINE(.page_read = read_page), source);
	if (source->reader != NULL)
		XLogBeginRead(source->reader, position);
	return source->reader != NULL;
}

static bool
read_record(WalSource *source)
{
	char	   *error;

	return XLogReadRecord(source->reader, &error) != NULL;
}

/* ---- stamping ---- */

static bool
stamp_tags(XLogRecPtr position, MlcTick tick)
{
	return position != SEVERAL_RECORDS && seek(&lookback, position, stream.end) && read_record(&lookback) &&
		mlc_wal_tags_is_note(lookback.reader) && mlc_wal_tags_stamp(lookback.reader, tick);
}

static bool
is_unknown(TransactionId xid)
{
	return TransactionIdIsValid(replay->unknown) && TransactionIdPrecedesOrEquals(xid, replay->unknown);
}

static ReplayedWriter *
writer_of(TransactionId xid)
{
	ReplayedWriter *writer = &replay->writers[xid % WRITERS];

	if (writer->xid != xid)
	{
		if (TransactionIdIsValid(writer->xid) && !is_unknown(writer->xid))
			replay->unknown = writer->xid;
		memset(writer, 0, sizeof(*writer));
		writer->xid = xid;
	}
	return writer;
}

/* Frees the cells of a transaction and its subtransactions, and returns what they have in all. */
static ReplayedWriter
take_writers(TransactionId xid, const TransactionId *subxacts, int nsubxacts)
{
	ReplayedWriter all = {.xid = xid};

	for (int i = 0; i <= nsubxacts; i++)
	{
		TransactionId part = i < nsubxacts ? subxacts[i] : xid;
		ReplayedWriter *writer = &replay->writers[part % WRITERS];

		if (writer->xid != part)
			continue;
		all.dbid = Max(all.dbid, writer->dbid);
		if (writer->tags != InvalidXLogRecPtr)
			all.tags = all.tags != InvalidXLogRecPtr ? SEVERAL_RECORDS : writer->tags;
		writer->xid = InvalidTransactionId;
	}
	return all;
}

static bool
changes_roles(const xl_xact_parsed_commit *commit)
{
	for (int i = 0; i < commit->nmsgs; i++)
		if (commit->msgs[i].id == AUTHOID || commit->msgs[i].id == AUTHMEMROLEMEM || commit->msgs[i].id == DATABASEOID)
			return true;
	return false;
}

static void
stamp_commit(XLogReaderState *record)
{
	MlcTick		tick = record->EndRecPtr;
	xl_xact_parsed_commit commit;
	ReplayedWriter writer;

	ParseCommitRecord(XLogRecGetInfo(record), (xl_xact_commit *) XLogRecGetData(record), &commit);
	writer = take_writers(commit.twophase_xid ? commit.twophase_xid : XLogRecGetXid(record), commit.subxacts, commit.nsubxacts);
	if ((writer.tags != InvalidXLogRecPtr && stamp_tags(writer.tags, tick)) || MLC_FAULT_SKIP("results-untagged"))
		return;
	if (writer.tags != InvalidXLogRecPtr || is_unknown(writer.xid) || changes_roles(&commit))
		mlc_stamps_write(MLC_NAME_SERVER, MLC_COLUMNS_ALL, tick);
	else if (OidIsValid(writer.dbid))
		mlc_stamps_write(MLC_NAME_DATABASE(writer.dbid), MLC_COLUMNS_ALL, tick);
}

static void
follow_transaction(XLogReaderState *record)
{
	uint8		kind = XLogRecGetInfo(record) & XLOG_XACT_OPMASK;
	xl_xact_parsed_abort abort;

	if (kind == XLOG_XACT_COMMIT || kind == XLOG_XACT_COMMIT_PREPARED)
		stamp_commit(record);
	else if (kind == XLOG_XACT_ABORT || kind == XLOG_XACT_ABORT_PREPARED)
	{
		ParseAbortRecord(XLogRecGetInfo(record), (xl_xact_abort *) XLogRecGetData(record), &abort);
		(void) take_writers(abort.twophase_xid ? abort.twophase_xid : XLogRecGetXid(record), abort.subxacts, abort.nsubxacts);
	}
}

static void
follow_record(XLogReaderState *record)
{
	TransactionId xid = XLogRecGetXid(record);
	RmgrId		manager = XLogRecGetRmid(record);
	MlcRelFile	file;

	if (manager == RM_XACT_ID)
		follow_transaction(record);
	else if (mlc_wal_tags_is_note(record))
		writer_of(xid)->tags = writer_of(xid)->tags ? SEVERAL_RECORDS : record->ReadRecPtr;
	else if (TransactionIdIsValid(xid) && XLogRecGetBlockTagExtended(record, 0, &file, NULL, NULL, NULL) &&
			 OidIsValid(MLC_REL_FILE_DATABASE(file)))
		writer_of(xid)->dbid = MLC_REL_FILE_DATABASE(file);
	else if (manager == RM_DBASE_ID)
	{
		/*
		 * Each of these records begins with the Oid, which a new database may
		 * get again.
		 */
		mlc_stamps_write(MLC_NAME_DATABASE(*(const Oid *) XLogRecGetData(record)), MLC_COLUMNS_ALL, record->EndRecPtr);
	}
	else if (manager == RM_STANDBY_ID && (XLogRecGetInfo(record) & XLR_RMGR_INFO_MASK) == XLOG_RUNNING_XACTS &&
			 !is_unknown(((xl_running_xacts *) XLogRecGetData(record))->oldestRunningXid))
		replay->unknown = InvalidTransactionId;
}

static void
publish(XLogRecPtr position)
{
	Assert(LWLockHeldByMeInMode(lock, LW_EXCLUSIVE));
	pg_write_barrier();
	pg_atomic_write_u64(&replay->position, position);
}

/* Gives up all entries, and goes on from what has been replayed. */
static void
skip_ahead(void)
{
	XLogRecPtr	position = GetXLogReplayRecPtr(&replay->timeline);

	replay->unknown = ReadNextTransactionId();
	TransactionIdRetreat(replay->unknown);
	mlc_stamps_write(MLC_NAME_SERVER, MLC_COLUMNS_ALL, position);
	publish(position);
}

/* Reads a slice of what is left, or skips it all if that is more than max_gap.  The caller has the lock. */
static void
read_slice(uint64 max_gap)
{
	XLogRecPtr	position = pg_atomic_read_u64(&replay->position);
	TimeLineID	timeline;
	XLogRecPtr	end = GetCurrentReplayRecPtr(&timeline);
	MemoryContext old = MemoryContextSwitchTo(TopMemoryContext);
	bool		readable = timeline == replay->timeline && end - position <= max_gap && seek(&stream, position, end);

	for (XLogRecPtr stop = Min(end, position + SLICE); readable && position < stop && (readable = read_record(&stream));)
	{
		follow_record(stream.reader);
		publish(position = stream.reader->EndRecPtr);
	}
	close_source(&stream);
	close_source(&lookback);
	MemoryContextSwitchTo(old);
	if (!readable)
		skip_ahead();
}

/* ---- who reads ---- */

static void
start_worker(void)
{
	if (replay->worker != NULL || MLC_FAULT_SKIP("results-worker") ||
		(replay->started_ms != 0 && mlc_clock_coarse_ms() - replay->started_ms < RESTART_MS))
		return;
	replay->started_ms = mlc_clock_coarse_ms();

	/* Without room for it, entries last only while readers keep up. */
	(void) mlc_process_start(WORKER, "mlc_replay_main", InvalidOid, 0, NULL);
}

void
mlc_replay_follow(void)
{
	LWLockAcquire(lock, LW_EXCLUSIVE);
	if (replay->timeline == 0)
		skip_ahead();
	start_worker();
	LWLockRelease(lock);
}

static bool
catch_up(void)
{
	/* A commit is visible before replay has finished with its record. */
	XLogRecPtr	end = GetCurrentReplayRecPtr(NULL);

	for (int tries = 0;; tries++)
	{
		XLogRecPtr	position = pg_atomic_read_u64(&replay->position);
		Latch	   *worker = replay->worker;

		pg_read_barrier();
		if (position >= end || MLC_FAULT_SKIP("results-catch-up"))
			return true;
		if (worker != NULL && end - position > SLICE)
		{
			SetLatch(worker);
			return false;
		}
		if (tries == 2)
			return false;
		if (LWLockAcquireOrWait(lock, LW_EXCLUSIVE))
		{
			read_slice(worker ? MAX_GAP : 8 * SLICE);
			start_worker();
			LWLockRelease(lock);
		}
	}
}

/* The replay position lies under a spinlock, so a session asks for it only after a transaction has ended. */
bool
mlc_replay_catch_up(void)
{
	static uint64 caught_up_at = 0;
	uint64		ended = MLC_TRANSACTIONS_ENDED;

	pg_read_barrier();
	if (ended != caught_up_at && !catch_up())
		return false;
	caught_up_at = ended;
	return true;
}

static void
resign(int code, Datum arg)
{
	replay->worker = NULL;
}

/* The worker ends with the promotion. */
void
mlc_replay_main(Datum arg)
{
	long		nap = NAP_MS;

	mlc_process_connect(InvalidOid);
	LWLockAcquire(lock, LW_EXCLUSIVE);
	if (replay->worker == NULL)
	{
		before_shmem_exit(resign, 0);
		replay->worker = MyLatch;
	}
	LWLockRelease(lock);
	while (replay->worker == MyLatch && RecoveryInProgress())
	{
		XLogRecPtr	end = GetXLogReplayRecPtr(NULL);

		(void) mlc_process_reload();
		nap = Min(2 * nap, IDLE_NAP_MS);
		while (pg_atomic_read_u64(&replay->position) < end)
		{
			CHECK_FOR_INTERRUPTS();
			LWLockAcquire(lock, LW_EXCLUSIVE);
			read_slice(MAX_GAP);
			LWLockRelease(lock);
			nap = NAP_MS;
		}
		mlc_process_nap(nap);
	}
}
