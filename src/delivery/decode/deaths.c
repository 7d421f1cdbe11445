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
 * transaction is noted too, until the relay has read all WAL or is told to stop.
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

#define LARGE_BYTES ((Size) 1024 * 1024)
#define LARGE_SUBTRANSACTIONS 1000

/* Invalid positions stand for none. */
typedef struct DeathPlace
{
	XLogRecPtr	record;
	XLogRecPtr	transaction;	/* its first record */
} DeathPlace;

typedef struct DeathFile
{
	DeathPlace	now;
	DeathPlace	last;			/* where a relay has died */
} DeathFile;

static DeathFile unmapped;
static DeathFile *file = &unmapped;
static bool has_failed = false;

static void
end_in_order(int code, Datum arg)
{
	if (!has_failed && file->now.record == InvalidXLogRecPtr)
		mlc_deaths_note_rest();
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

XLogRecPtr
mlc_deaths_open(const char *slot)
{
	static bool is_registered = false;
	DeathFile	was;

	if (!is_registered)
		on_proc_exit(end_in_order, (Datum) 0);
	is_registered = true;
	mlc_deaths_close();
	map_file(psprintf("pg_replslot/%s/mlcache_deaths", slot));
	was = *file;
	if (was.now.record == InvalidXLogRecPtr && was.now.transaction == InvalidXLogRecPtr)
		return InvalidXLogRecPtr;

	/*
	 * The file stays as it is, should this relay die before it has dropped
	 * the slot.
	 */
	if (was.now.record != InvalidXLogRecPtr && was.now.record == was.last.record)
		return was.now.record;
	if (was.now.transaction != InvalidXLogRecPtr && was.now.transaction == was.last.transaction)
		return was.now.transaction;
	file->last = was.now;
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

void
mlc_deaths_note_transaction(const ReorderBufferTXN *txn)
{
	if (txn->total_size >= LARGE_BYTES || rbtxn_is_serialized(txn) || txn->nsubtxns >= LARGE_SUBTRANSACTIONS)
		file->now.transaction = txn->first_lsn;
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
