/*-------------------------------------------------------------------------
 *
 * queries/resultcache/invalidate/replay.c
 *	  Stamps on a standby: who reads the tags in WAL, and when.
 *
 * A commit's tags are in its note (queries/resultcache/invalidate/wal_tags.c).  A standby's ticks
 * are positions in WAL.  Its stamps count once they have every commit up to
 * the record that is being replayed.  A reader catches up by itself where that
 * is quicker than a run, and a worker keeps the gap small.  Replay waits for neither.
 *
 * Whatever is not known invalidates more: a commit that wrote rows and has no
 * tags invalidates its database, and WAL that cannot be read all databases.
 *
 * Locks: the area's lock guards all but "position", which it only guards for
 * writing.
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
#include "base/deadline.h"
#include "base/fault.h"
#include "base/process.h"
#include "miscadmin.h"
#include "postmaster/interrupt.h"
#include "queries/resultcache/invalidate/replay.h"
#include "queries/resultcache/invalidate/wal_tags.h"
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

/* With more bytes than this unread, invalidating everything is preferred to reading. */
#define MAX_GAP ((uint64) 256 * 1024 * 1024)

/* The time for reading a byte of WAL in large records.  Small ones take several times as long. */
#define BYTE_NS 1

/* The worker's shortest and longest sleep, and the least time between two starts. */
#define NAP_MS 10
#define IDLE_NAP_MS 200
#define RESTART_MS 5000
#define WORKER "mlcache WAL reader"

/* A transaction or subtransaction that has written, and whose end has not been read. */
typedef struct ReplayedWriter
{
	TransactionId xid;
	Oid			dbid;			/* the database of the rows written, if any */
	XLogRecPtr	tags;			/* the position of the note, if any */
} ReplayedWriter;

/* In ReplayedWriter.tags: there is more than one note, so the tags count as unknown. */
#define SEVERAL_RECORDS PG_UINT64_MAX

typedef struct Replay
{
	pg_atomic_uint64 position;	/* all commits up to here are stamped */
	TimeLineID	timeline;		/* being read; 0 before the first use */
	TransactionId unknown;		/* xids up to this one may lack their cell */
	bool		is_reading;		/* stays set if an error ends the reading */
	Latch	   *worker;			/* or NULL; may be read without the lock */
	int64		started_ms;		/* when a worker was last requested */
	ReplayedWriter writers[WRITERS];	/* by xid */
} Replay;

/* A reader of the files in pg_wal, where WAL from the archive is kept too. */
typedef struct WalSource
{
	XLogReaderState *reader;
	XLogRecPtr	end;			/* nothing is read beyond this */
	int			file;			/* descriptor of "segment", or -1 */
	XLogSegNo	segment;
} WalSource;

static Replay *replay;
static LWLock *lock;
static WalSource stream = {.file = -1};

/* While "stream" stays at a commit, this reader goes back to the commit's note. */
static WalSource lookback = {.file = -1};

PGDLLEXPORT void mlc_replay_main(Datum arg);

void
mlc_replay_init(void)
{
	static const MlcArea area = {
		.name = WORKER,
		.on_demand = sizeof(Replay),
		.tranche = WORKER,
		.memory = (void **) &replay,
		.lock = &lock
	};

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
	if (source->file < 0)
		return -1;
	if (pread(source->file, buffer, len, (off_t) XLogSegmentOffset(page, wal_segment_size)) != len)
		return -1;
	return len;
}

/* Prepares to read from "position" up to "end".  Returns false if out of memory. */
static bool
seek(WalSource *source, XLogRecPtr position, XLogRecPtr end)
{
	/* PostgreSQL 15 must not be asked to begin at the header of a page. */
	if (position % XLOG_BLCKSZ == 0)
	{
		if (XLogSegmentOffset(position, wal_segment_size) == 0)
			position += SizeOfXLogLongPHD;
		else
			position += SizeOfXLogShortPHD;
	}
	source->end = end;
	if (source->reader == NULL)
		source->reader = XLogReaderAllocate(wal_segment_size, NULL,
											XL_ROUTINE(.page_read = read_page), source);
	if (source->reader != NULL)
		XLogBeginRead(source->reader, position);
	return source->reader != NULL;
}

static bool
read_record(WalSource *source)
{
	XLogReaderState *reader = source->reader;
	char	   *error;
	bool		has_read;

	/* Abandon a reader that throws, since it may point to a freed buffer. */
	source->reader = NULL;
	if (source == &lookback)
		MLC_FAULT("standby-read-note");
	has_read = XLogReadRecord(reader, &error) != NULL;
	source->reader = reader;
	return has_read;
}

/* ---- stamping ---- */

/* Stamps the tags of the note at "position".  Returns false if the note cannot be read. */
static bool
stamp_note(XLogRecPtr position, MlcTick tick)
{
	Assert(position != InvalidXLogRecPtr);
	if (position == SEVERAL_RECORDS)
		return false;
	if (!seek(&lookback, position, stream.end) || !read_record(&lookback))
		return false;
	return mlc_wal_tags_is_note(lookback.reader) && mlc_wal_tags_stamp(lookback.reader, tick);
}

/* Might we have skipped or forgotten records of this transaction? */
static bool
may_be_untracked(TransactionId xid)
{
	return TransactionIdIsValid(replay->unknown) &&
		TransactionIdPrecedesOrEquals(xid, replay->unknown);
}

/* Finds or takes the cell of an xid.  A transaction that loses its cell becomes untracked. */
static ReplayedWriter *
writer_of(TransactionId xid)
{
	ReplayedWriter *writer = &replay->writers[xid % WRITERS];

	if (writer->xid != xid)
	{
		if (TransactionIdIsValid(writer->xid) && !may_be_untracked(writer->xid))
			replay->unknown = writer->xid;
		memset(writer, 0, sizeof(*writer));
		writer->xid = xid;
	}
	return writer;
}

static void
add_note(ReplayedWriter *writer, XLogRecPtr position)
{
	if (writer->tags == InvalidXLogRecPtr)
		writer->tags = position;
	else
		writer->tags = SEVERAL_RECORDS;
}

/* Merges the cell of an xid, if there is one, into *all, and frees the cell. */
static void
take_writer(ReplayedWriter *all, TransactionId xid)
{
	ReplayedWriter *writer = &replay->writers[xid % WRITERS];

	if (writer->xid != xid)
		return;
	all->dbid = Max(all->dbid, writer->dbid);
	if (writer->tags != InvalidXLogRecPtr)
		add_note(all, writer->tags);
	writer->xid = InvalidTransactionId;
}

/* Frees the cells of a transaction and its subtransactions, and returns them merged. */
static ReplayedWriter
take_writers(TransactionId xid, const TransactionId *subxacts, int nsubxacts)
{
	ReplayedWriter all = {.xid = xid};

	for (int i = 0; i < nsubxacts; i++)
		take_writer(&all, subxacts[i]);
	take_writer(&all, xid);
	return all;
}

/* The transaction that a commit or abort record ends. */
static TransactionId
ended_xid(XLogReaderState *record, TransactionId twophase_xid)
{
	if (TransactionIdIsValid(twophase_xid))
		return twophase_xid;
	return XLogRecGetXid(record);
}

static bool
changes_roles(const xl_xact_parsed_commit *commit)
{
	for (int i = 0; i < commit->nmsgs; i++)
	{
		int8		cache = commit->msgs[i].id;

		if (cache == AUTHOID || cache == AUTHMEMROLEMEM || cache == DATABASEOID)
			return true;
	}
	return false;
}

static void
stamp_commit(XLogReaderState *record)
{
	MlcTick		tick = record->EndRecPtr;
	xl_xact_parsed_commit commit;
	ReplayedWriter writer;
	bool		has_note;

	ParseCommitRecord(XLogRecGetInfo(record), (xl_xact_commit *) XLogRecGetData(record), &commit);
	writer = take_writers(ended_xid(record, commit.twophase_xid), commit.subxacts,
						  commit.nsubxacts);
	has_note = writer.tags != InvalidXLogRecPtr;
	if (has_note && stamp_note(writer.tags, tick))
		return;
	if (MLC_FAULT_SKIP("results-untagged"))
		return;

	/* Without tags, invalidate all that the commit can have changed. */
	if (has_note || may_be_untracked(writer.xid) || changes_roles(&commit))
		mlc_stamps_write(MLC_TAG_SERVER, MLC_COLUMNS_ALL, tick);
	else if (OidIsValid(writer.dbid))
		mlc_stamps_write(MLC_TAG_DATABASE(writer.dbid), MLC_COLUMNS_ALL, tick);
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
		(void) take_writers(ended_xid(record, abort.twophase_xid), abort.subxacts, abort.nsubxacts);
	}
}

/* Does the record belong to a transaction, and change a page in a database?  Then sets *file. */
static bool
writes_to_database(XLogReaderState *record, MlcRelFile * file)
{
	if (!TransactionIdIsValid(XLogRecGetXid(record)))
		return false;
	if (!XLogRecGetBlockTagExtended(record, 0, file, NULL, NULL, NULL))
		return false;
	return OidIsValid(MLC_REL_FILE_DATABASE(*file));
}

static void
follow_record(XLogReaderState *record)
{
	TransactionId xid = XLogRecGetXid(record);
	RmgrId		manager = XLogRecGetRmid(record);
	uint8		kind = XLogRecGetInfo(record) & XLR_RMGR_INFO_MASK;
	MlcRelFile	file;

	if (manager == RM_XACT_ID)
		follow_transaction(record);
	else if (mlc_wal_tags_is_note(record))
		add_note(writer_of(xid), record->ReadRecPtr);
	else if (writes_to_database(record, &file))
		writer_of(xid)->dbid = MLC_REL_FILE_DATABASE(file);
	else if (manager == RM_DBASE_ID)
	{
		/*
		 * Each of these records begins with the Oid, which a new database may
		 * get again.
		 */
		Oid			dbid = *(const Oid *) XLogRecGetData(record);

		mlc_stamps_write(MLC_TAG_DATABASE(dbid), MLC_COLUMNS_ALL, record->EndRecPtr);
	}
	else if (manager == RM_STANDBY_ID && kind == XLOG_RUNNING_XACTS)
	{
		TransactionId oldest = ((xl_running_xacts *) XLogRecGetData(record))->oldestRunningXid;

		/* Forget the limit when it is passed, since xids wrap around. */
		if (!may_be_untracked(oldest))
			replay->unknown = InvalidTransactionId;
	}
}

static void
publish_position(XLogRecPtr position)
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
	mlc_stamps_write(MLC_TAG_SERVER, MLC_COLUMNS_ALL, position);
	publish_position(position);
}

/* Follows about SLICE bytes of records, at most up to "end".  False if WAL is unreadable. */
static bool
follow_records(XLogRecPtr position, XLogRecPtr end)
{
	XLogRecPtr	stop = Min(end, position + SLICE);

	if (!seek(&stream, position, end))
		return false;
	while (position < stop)
	{
		if (!read_record(&stream))
			return false;
		position = stream.reader->EndRecPtr;

		/* A test publishes too early, and gives other readers time to pass. */
		if (MLC_FAULT_SKIP("standby-position") && position == end)
		{
			publish_position(position);
			pg_usleep(NAP_MS * 1000L);
		}
		follow_record(stream.reader);
		publish_position(position);
	}
	return true;
}

/* Reads a slice of the unread WAL, or skips all of it if there is more than max_gap bytes. */
static void
read_slice(uint64 max_gap)
{
	XLogRecPtr	position = pg_atomic_read_u64(&replay->position);
	TimeLineID	timeline;
	XLogRecPtr	end = GetCurrentReplayRecPtr(&timeline);
	MemoryContext old = MemoryContextSwitchTo(TopMemoryContext);
	bool		readable = false;
	bool		has_failed;

	Assert(LWLockHeldByMeInMode(lock, LW_EXCLUSIVE));

	/* An error may have left a commit without its cells, and not yet stamped. */
	has_failed = replay->is_reading && !MLC_FAULT_SKIP("standby-failed-read");
	replay->is_reading = true;
	if (!has_failed && timeline == replay->timeline && end - position <= max_gap)
		readable = follow_records(position, end);
	close_source(&stream);
	close_source(&lookback);
	MemoryContextSwitchTo(old);
	if (!readable)
		skip_ahead();
	replay->is_reading = false;
}

/* ---- who reads ---- */

static void
start_worker(void)
{
	Assert(LWLockHeldByMeInMode(lock, LW_EXCLUSIVE));
	if (replay->worker != NULL)
		return;
	if (MLC_FAULT_SKIP("results-worker"))
		return;
	if (replay->started_ms != 0 && mlc_clock_coarse_ms() - replay->started_ms < RESTART_MS)
		return;
	replay->started_ms = mlc_clock_coarse_ms();

	/* Without a free worker, entries last only while readers keep up. */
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

/* Might a reader that began at this time get through so many bytes before a run would end? */
static bool
beats_run(uint64 gap, int64 began_ns, int64 saving_ns)
{
	int64		spent_ns = mlc_clock_ns() - began_ns;

	if (MLC_FAULT_SKIP("standby-read-ahead"))
		return false;
	if (!mlc_deadline_applies("standby-catch-up"))
		spent_ns = 0;
	return spent_ns + (int64) gap * BYTE_NS < saving_ns;
}

/* Any reader may read one slice.  Beyond that, it goes on for as long as that beats a run. */
static bool
catch_up(int64 saving_ns)
{
	/* A commit is visible before replay has finished with its record. */
	XLogRecPtr	end = GetCurrentReplayRecPtr(NULL);
	XLogRecPtr	position = pg_atomic_read_u64(&replay->position);
	int64		began_ns;
	uint64		slices;

	pg_read_barrier();
	if (position >= end || MLC_FAULT_SKIP("results-catch-up"))
		return true;
	began_ns = mlc_clock_ns();
	slices = (end - position) / SLICE + 2;
	for (uint64 tries = 0; position < end; tries++)
	{
		Latch	   *worker = replay->worker;
		bool		pays = beats_run(end - position, began_ns, saving_ns);

		if (!pays && worker != NULL && end - position > SLICE)
		{
			SetLatch(worker);
			return false;
		}
		if (tries >= (pays ? slices : 2))
			return false;
		CHECK_FOR_INTERRUPTS();
		if (LWLockAcquireOrWait(lock, LW_EXCLUSIVE))
		{
			/* Without a worker, nobody else would close a large gap. */
			if (pays || worker != NULL)
				read_slice(MAX_GAP);
			else
				read_slice(8 * SLICE);
			start_worker();
			LWLockRelease(lock);
		}
		position = pg_atomic_read_u64(&replay->position);
		pg_read_barrier();
	}
	return true;
}

/*
 * The replay position lies under a spinlock, so a session asks for it only
 * after a transaction has ended.
 */
bool
mlc_replay_catch_up(int64 saving_ns)
{
	static uint64 caught_up_at = 0;
	uint64		ended = MLC_TRANSACTIONS_ENDED;

	pg_read_barrier();
	if (ended != caught_up_at && !catch_up(saving_ns))
		return false;
	caught_up_at = ended;
	return true;
}

static void
unregister_worker(int code, Datum arg)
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
		before_shmem_exit(unregister_worker, 0);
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
