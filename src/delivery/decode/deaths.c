/*-------------------------------------------------------------------------
 *
 * delivery/decode/deaths.c
 *	  Finds out that relays die again and again over the same WAL.
 *
 * A relay that is killed for want of memory takes the whole server down, and shared memory with
 * it.  So it notes what it is at in a mapped file, which costs a store for each record and outlasts
 * any process.  The file lies in the slot's directory, and goes with the slot.
 *
 * Memory runs out at another record each time, or only when the batch is sent.  So a large
 * transaction is noted too, until the relay has sent all that is in WAL or is told to stop.
 *
 * After two deaths the rows of such a transaction are given up, which purges only their rules
 * (large.c).  The slot is given up if rows were not the cause, or if that has not helped.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <fcntl.h>
#include <sys/mman.h>
#include <unistd.h>

#include "delivery/decode/deaths.h"
#include "storage/fd.h"
#include "storage/ipc.h"
#include "utils/timestamp.h"

#define LARGE_BYTES ((Size) 1024 * 1024)
#define LARGE_SUBTRANSACTIONS 1000

/* Invalid positions stand for none. */
typedef struct DeathPlace
{
	XLogRecPtr	record;
	XLogRecPtr	transaction;	/* its first record */
	XLogRecPtr	met_at;			/* the last record that was seen to be its own */
	bool		has_rows;		/* that were queued while it was large */
	TimestampTz stopped_in;		/* the start of the server in which the relay
								 * was told to stop there, or 0 */
} DeathPlace;

typedef struct DeathFile
{
	DeathPlace	now;
	DeathPlace	last;			/* where a relay has died */
	XLogRecPtr	given_up;		/* the transaction whose rows are dropped */
} DeathFile;

static DeathFile unmapped;
static DeathFile *file = &unmapped;
static bool has_failed = false;

/* Only the next relay can tell whether this one was terminated, or the whole server shut down. */
static void
end_in_order(int code, Datum arg)
{
	if (has_failed)
		return;
	if (file->now.record == InvalidXLogRecPtr)
		mlc_deaths_note_rest();
	else
		file->now.stopped_in = PgStartTime;
}

/* Without the file, deaths go uncounted. */
static void
map_file(const char *path)
{
	DeathFile	content = {0};
	int			fd = OpenTransientFile(path, O_RDWR | O_CREAT | PG_BINARY);
	void	   *mapped = MAP_FAILED;

	/* Writing allocates the block, which a store could not do on a full disk. */
	if (fd >= 0 && read(fd, &content, sizeof(content)) >= 0 &&
		pwrite(fd, &content, sizeof(content), 0) == sizeof(content))
		mapped = mmap(NULL, sizeof(content), PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
	if (mapped == MAP_FAILED)
		ereport(WARNING, (errcode_for_file_access(), errmsg("mlcache: could not map \"%s\": %m", path)));
	else
		file = mapped;
	if (fd >= 0)
		CloseTransientFile(fd);
}

static bool
is_same(XLogRecPtr a, XLogRecPtr b)
{
	return a != InvalidXLogRecPtr && a == b;
}

static bool
has_died(const DeathPlace *place)
{
	if (place->stopped_in != 0 && place->stopped_in != PgStartTime)
		return false;
	return place->record != InvalidXLogRecPtr || place->transaction != InvalidXLogRecPtr;
}

/* Only one transaction is remembered, so an earlier one must not take turns with it. */
static bool
may_give_up_rows(void)
{
	const DeathPlace *now = &file->now;

	if (is_same(now->record, file->last.record) && now->record != now->met_at)
		return false;
	return is_same(now->transaction, file->last.transaction) && now->has_rows && now->transaction > file->given_up;
}

/* Returns what mlc_deaths_open() does. */
static XLogRecPtr
judge_death(void)
{
	if (may_give_up_rows())
	{
		file->given_up = file->now.transaction;
		ereport(WARNING,
				(errcode(ERRCODE_PROGRAM_LIMIT_EXCEEDED),
				 errmsg("mlcache: skipping the changed rows of the transaction at %X/%X", LSN_FORMAT_ARGS(file->given_up)),
				 errdetail("The relay has died twice while decoding it. The rules of its tables are purged instead."),
				 errhint("If the relays were killed for want of memory, lower mlcache.relay_work_mem.")));
		return InvalidXLogRecPtr;
	}
	if (is_same(file->now.record, file->last.record))
		return file->now.record;
	return is_same(file->now.transaction, file->last.transaction) ? file->now.transaction : InvalidXLogRecPtr;
}

XLogRecPtr
mlc_deaths_open(const char *slot)
{
	static bool is_registered = false;

	if (!is_registered)
		on_proc_exit(end_in_order, (Datum) 0);
	is_registered = true;
	mlc_deaths_close();
	map_file(psprintf("pg_replslot/%s/mlcache_deaths", slot));
	if (has_died(&file->now))
	{
		XLogRecPtr	hopeless = judge_death();

		/*
		 * The file stays as it is, should this relay die before it has
		 * dropped the slot.
		 */
		if (hopeless != InvalidXLogRecPtr)
			return hopeless;
		file->last = file->now;
	}
	memset(&file->now, 0, sizeof(DeathPlace));
	return InvalidXLogRecPtr;
}

void
mlc_deaths_close(void)
{
	if (file != &unmapped)
		(void) munmap(file, sizeof(DeathFile));
	memset(&unmapped, 0, sizeof(unmapped));
	file = &unmapped;
}

void
mlc_deaths_note_record(XLogRecPtr lsn)
{
	file->now.record = lsn;
}

bool
mlc_deaths_is_given_up(const ReorderBufferTXN *txn)
{
	return is_same(txn->first_lsn, file->given_up);
}

static bool
is_large(const ReorderBufferTXN *txn)
{
	return txn->total_size >= LARGE_BYTES || rbtxn_is_serialized(txn) || txn->nsubtxns >= LARGE_SUBTRANSACTIONS;
}

void
mlc_deaths_note_transaction(const ReorderBufferTXN *txn, bool by_row)
{
	static XLogRecPtr with_rows = InvalidXLogRecPtr;

	if (!is_large(txn) && !mlc_deaths_is_given_up(txn))
		return;
	if (by_row)
		with_rows = txn->first_lsn;
	file->now.transaction = txn->first_lsn;
	file->now.met_at = file->now.record;
	file->now.has_rows = with_rows == txn->first_lsn;
}

void
mlc_deaths_note_rest(void)
{
	file->now.transaction = InvalidXLogRecPtr;
}

void
mlc_deaths_note_error(void)
{
	has_failed = true;
}
