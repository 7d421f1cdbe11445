/*-------------------------------------------------------------------------
 *
 * launch/continuity.c
 *	  Whether each stream of a subscription begins where the last one ended.
 *
 * A stream begins at its slot's confirmed position or at the last applied commit, whichever is
 * later.  A slot that only we have moved is never ahead of what we have confirmed.  So commits
 * may be missing exactly if a stream begins beyond that, or in a history that lacks what we have.
 * The slot's name and age do not matter.
 *
 * Only the apply worker can compare the two, since it moves the slot as soon as it reads it.
 * So it gets wrappers around two functions of libpqwalreceiver.  They change no message.  One
 * judges the start, and one notes each confirmed position in a file before it is sent.
 *
 * That file is synced only at the start and the end of the worker.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <fcntl.h>
#include <unistd.h>

#include "access/transam.h"
#include "access/xact.h"
#include "access/xlog.h"
#include "base/clock.h"
#include "base/subxact.h"
#include "launch/continuity.h"
#include "launch/primary.h"
#include "libpq/pqformat.h"
#include "miscadmin.h"
#include "replication/logicalworker.h"
#include "replication/worker_internal.h"
#include "shm/segment.h"
#include "storage/fd.h"
#include "storage/ipc.h"
#include "utils/builtins.h"
#include "utils/pg_lsn.h"
#include "utils/syscache.h"

#define WRITEBACK_PAUSE 1000	/* ms */

#define SLOT \
	"SELECT coalesce(confirmed_flush_lsn, '0/0')::text, coalesce(restart_lsn, '0/0')::text, standby::text" \
	" FROM pg_is_in_recovery() standby LEFT JOIN pg_replication_slots ON slot_name = %s"

/* The content of a subscription's file. */
typedef struct StreamRecord
{
	uint64		system;			/* the publisher's identifier; 0: unknown */
	XLogRecPtr	confirmed;		/* we have all commits up to here */
	TimeLineID	timeline;		/* of that position; 0: a standby has sent it,
								 * whose timeline can change unseen */
	TransactionId last_gap;
	TimeLineID	own_timeline;
	char		boot[40];		/* this machine's boot id while the file is
								 * not synced, or "" */
} StreamRecord;

/* A stream that is about to begin. */
typedef struct StreamStart
{
	WalReceiverConn *conn;
	XLogRecPtr	applied;		/* the end of the last commit that is here */
	uint64		system;
	TimeLineID	timeline;
	bool		is_standby;
	XLogRecPtr	end_of_wal;
	XLogRecPtr	slot_confirmed;
	XLogRecPtr	slot_restart;
	XLogRecPtr	fork;			/* where the publisher has left our timeline;
								 * the highest value: nowhere */
} StreamStart;

static WalReceiverFunctionsType *standard;
static StreamRecord record;
static int	file = -1;

/* ---- the file ---- */

static char *
path_of(Oid subscription)
{
	return psprintf(MLC_SUBSCRIPTION_DIRECTORY "/" MLC_SUBSCRIPTION_PREFIX "%u.position", subscription);
}

/* A file that is missing or empty gives zeros. */
static void
read_record(void *path)
{
	int			source = OpenTransientFile(path, O_RDONLY | PG_BINARY);

	memset(&record, 0, sizeof(record));
	if (source < 0 && errno == ENOENT)
		return;
	if (source < 0 || read(source, &record, sizeof(record)) < 0 || CloseTransientFile(source) != 0)
		ereport(ERROR, (errcode_for_file_access(), errmsg("could not read file \"%s\": %m", (char *) path)));
}

/* After a failure the file stays behind, so the next start counts as a gap. */
static void
write_record(bool sync, int elevel)
{
	if (file >= 0 && pwrite(file, &record, sizeof(record), 0) == (ssize_t) sizeof(record) && (!sync || pg_fsync(file) == 0))
		return;
	ereport(elevel,
			(errcode_for_file_access(),
			 errmsg("mlcache could not note the position of subscription \"%s\": %m", MySubscription->name)));
	if (file >= 0)
		(void) close(file);
	file = -1;
}

static void
close_record(int code, Datum arg)
{
	record.boot[0] = '\0';
	if (file >= 0)
		write_record(true, LOG);
}

TransactionId
mlc_continuity_last_gap(Oid subscription)
{
	read_record(path_of(subscription));
	return record.last_gap;
}

void
mlc_continuity_sweep(void)
{
	DIR		   *directory = AllocateDir(MLC_SUBSCRIPTION_DIRECTORY);
	size_t		len = strlen(MLC_SUBSCRIPTION_PREFIX);
	struct dirent *entry;

	while ((entry = ReadDirExtended(directory, MLC_SUBSCRIPTION_DIRECTORY, LOG)) != NULL)
	{
		if (strncmp(entry->d_name, MLC_SUBSCRIPTION_PREFIX, len) == 0 &&
			!SearchSysCacheExists1(SUBSCRIPTIONOID, ObjectIdGetDatum(atooid(entry->d_name + len))))
			(void) unlink(psprintf(MLC_SUBSCRIPTION_DIRECTORY "/%s", entry->d_name));
	}
	FreeDir(directory);
}

/* It is "" on a system that has none. */
static const char *
boot_id(void)
{
	static char id[sizeof(record.boot)];
	FILE	   *source = AllocateFile("/proc/sys/kernel/random/boot_id", "r");

	if (source == NULL)
		return "";
	if (fgets(id, sizeof(id), source) == NULL)
		id[0] = '\0';
	(void) FreeFile(source);
	return id;
}

/* ---- the verdict ---- */

static List *
ask_row(WalReceiverConn *conn, int columns, const char *query)
{
	List	   *rows = mlc_primary_rows(conn, columns, query);

	if (rows == NIL)
		ereport(ERROR, (errcode(ERRCODE_PROTOCOL_VIOLATION), errmsg("the publisher did not report its WAL position")));
	return linitial(rows);
}

static XLogRecPtr
parse_lsn(const char *text)
{
	return DatumGetLSN(DirectFunctionCall1(pg_lsn_in, CStringGetDatum(text)));
}

/* Each line of a history has a timeline and the position of its end.  Returns 0 if ours is not among them. */
static XLogRecPtr
find_fork(const StreamStart *start)
{
	char	   *line;

	if (record.timeline == 0 || record.timeline == start->timeline)
		return PG_UINT64_MAX;
	if (record.timeline > start->timeline)
		return InvalidXLogRecPtr;
	line = lsecond(ask_row(start->conn, 2, psprintf("TIMELINE_HISTORY %u", start->timeline)));
	for (; line != NULL; line = strchr(line + 1, '\n'))
	{
		char	   *rest;

		if (strtoul(line, &rest, 10) == record.timeline && rest[0] == '\t')
			return parse_lsn(pnstrdup(rest + 1, strcspn(rest + 1, "\t\n")));
	}
	return InvalidXLogRecPtr;
}

static void
ask_publisher(void *arg)
{
	StreamStart *start = arg;
	List	   *slot = ask_row(start->conn, 3, psprintf(SLOT, quote_literal_cstr(MySubscription->slotname)));
	List	   *server = ask_row(start->conn, 4, "IDENTIFY_SYSTEM");

	start->slot_confirmed = parse_lsn(linitial(slot));
	start->slot_restart = parse_lsn(lsecond(slot));
	start->is_standby = strcmp(lthird(slot), "true") == 0;
	start->system = strtou64(linitial(server), NULL, 10);
	start->timeline = (TimeLineID) strtoul(lsecond(server), NULL, 10);
	start->end_of_wal = parse_lsn(lthird(server));
	start->fork = find_fork(start);
}

/* A promoted standby of ours has a copy of the file, but may really lack commits. */
static bool
has_lost_power(void)
{
	return record.boot[0] != '\0' && strcmp(record.boot, boot_id()) != 0 &&
		record.own_timeline == GetWALInsertionTimeLine();
}

/* Why commits may be missing, or NULL. */
static const char *
find_gap(const StreamStart *start)
{
	XLogRecPtr	have = Min(Max(record.confirmed, start->applied), start->fork);

	/*
	 * A power failure takes the file's last positions.  A slot that needs WAL
	 * from before them is still ours.
	 */
	XLogRecPtr	slot = has_lost_power() ? start->slot_restart : start->slot_confirmed;

	if (start->system != record.system)
		return "The publisher is not a physical copy of the last one.";
	if (start->applied > start->fork || (start->end_of_wal < have && !start->is_standby))
		return "The publisher has lost WAL that it had sent.";
	if (slot > have)
		return psprintf("Its slot goes on at %X/%X, and it has the commits up to %X/%X.",
						LSN_FORMAT_ARGS(start->slot_confirmed), LSN_FORMAT_ARGS(have));
	return NULL;
}

/* The tracker's last look says nothing of this stream.  The call tells it so, should it be looking now. */
static void
recall_tracker(void)
{
	MlcRelayShared *relay = mlc_segment_my_relay();

	if (relay == NULL)
		return;
	pg_atomic_fetch_add_u32(&relay->tracker_calls, 1);
	pg_atomic_write_u64(&relay->covered_lsn, InvalidXLogRecPtr);
	mlc_segment_wake_launcher();
}

/* Runs before the first message is read.  error is that of ask_publisher(), or NULL. */
static void
note_start(const StreamStart *start, const ErrorData *error)
{
	const char *gap = NULL;

	if (record.system != 0)
		gap = error != NULL ? error->message : find_gap(start);
	if (gap != NULL)
		record.last_gap = ReadNextTransactionId();

	/*
	 * An earlier worker may have confirmed more than the slot has kept
	 * through a crash.
	 */
	record.confirmed = gap != NULL ? InvalidXLogRecPtr : Min(record.confirmed, start->fork);
	record.confirmed = Max(record.confirmed, start->slot_confirmed);
	record.system = start->system;
	record.timeline = start->is_standby ? 0 : start->timeline;
	record.own_timeline = GetWALInsertionTimeLine();
	strlcpy(record.boot, boot_id(), sizeof(record.boot));
	file = BasicOpenFile(path_of(MySubscription->oid), O_WRONLY | O_CREAT | PG_BINARY);
	write_record(true, gap != NULL ? ERROR : LOG);
	before_shmem_exit(close_record, (Datum) 0);
	if (gap == NULL)
		return;
	recall_tracker();
	ereport(LOG, (errmsg("mlcache: subscription \"%s\" may have missed commits", MySubscription->name), errdetail("%s", gap)));
}

/* ---- the wrappers ---- */

/* A slot that cannot be read raises an error here, so it leaves no trace. */
static bool
start_streaming(WalReceiverConn *conn, const WalRcvStreamOptions *options)
{
	MemoryContext caller = CurrentMemoryContext;
	StreamStart start = {.conn = conn,.applied = options->startpoint};
	ErrorData  *error;
	bool		streams;

	/* The worker that copies a table has a slot of its own. */
	if (strcmp(options->slotname, MySubscription->slotname) != 0)
		return (standard->walrcv_startstreaming) (conn, options);
	StartTransactionCommand();
	mlc_continuity_sweep();
	error = mlc_subxact_try(read_record, path_of(MySubscription->oid));
	if (error == NULL)
		error = mlc_subxact_try(ask_publisher, &start);
	streams = (standard->walrcv_startstreaming) (conn, options);
	if (streams)
		note_start(&start, error);
	CommitTransactionCommand();
	MemoryContextSwitchTo(caller);
	return streams;
}

/* A status update has the positions that are written, flushed and applied.  The second moves the slot. */
static void
send_message(WalReceiverConn *conn, const char *message, int len)
{
	static int64 written_back_at = 0;
	StringInfoData in = {.data = unconstify(char *, message),.len = len,.cursor = 1 + sizeof(int64)};
	XLogRecPtr	flushed = file >= 0 && message[0] == 'r' ? pq_getmsgint64(&in) : InvalidXLogRecPtr;

	if (flushed > record.confirmed)
	{
		record.confirmed = flushed;
		write_record(false, LOG);
		if (file >= 0 && mlc_clock_ms() >= written_back_at + WRITEBACK_PAUSE)
		{
			pg_flush_data(file, 0, sizeof(record));
			written_back_at = mlc_clock_ms();
		}
	}
	(standard->walrcv_send) (conn, message, len);
}

void
mlc_continuity_watch(void)
{
	static WalReceiverFunctionsType wrapped;

	if (standard != NULL || WalReceiverFunctions == NULL || !IsLogicalWorker())
		return;
	standard = WalReceiverFunctions;
	wrapped = *standard;
	wrapped.walrcv_startstreaming = start_streaming;
	wrapped.walrcv_send = send_message;
	WalReceiverFunctions = &wrapped;
}
