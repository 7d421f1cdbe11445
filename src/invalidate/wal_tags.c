/*-------------------------------------------------------------------------
 *
 * invalidate/wal_tags.c
 *	  The note in WAL that tells standbys the tags of a commit.
 *
 * A note is a NOOP record, which recovery and logical decoding pass over and
 * which no user can write.  After a magic word come runs of tags, not aligned:
 * their columns, their number in one byte, and the tags themselves.
 *
 * A commit that wrote rows and has no note invalidates its database on a
 * standby (invalidate/replay.c).  So notes can be left out while no standby is
 * connected and WAL is not archived.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xlog.h"
#include "access/xloginsert.h"
#include "base/area.h"
#include "base/fault.h"
#include "catalog/pg_control.h"
#include "invalidate/wal_tags.h"
#include "miscadmin.h"
#include "port/atomics.h"
#include "storage/ipc.h"

/*
 * The magic word must change whenever readers come to rely on a tag that older
 * writers lack, or writers to leave one out.
 */
#define MAGIC "mlc3"
#define MAGIC_SIZE (sizeof(MAGIC) - 1)
#define RUN_HEADER (sizeof(uint64) + 1)

static pg_atomic_uint32 *senders;	/* physical WAL senders, in shared memory */

static void
attach(void *memory, bool found, LWLockPadded *locks)
{
	senders = memory;
}

void
mlc_wal_tags_init(void)
{
	static const MlcArea area = {
		.name = "mlcache standbys",
		.on_demand = sizeof(*senders),
		.attach = attach
	};

	mlc_area_want(&area);
}

static void
uncount_sender(int code, Datum arg)
{
	(void) pg_atomic_fetch_sub_u32(senders, 1);
}

void
mlc_wal_tags_login(void)
{
	if (MyBackendType != B_WAL_SENDER || OidIsValid(MyDatabaseId))
		return;
	on_shmem_exit(uncount_sender, 0);
	(void) pg_atomic_fetch_add_u32(senders, 1);
}

bool
mlc_wal_tags_have_standby(void)
{
	return pg_atomic_read_u32(senders) != 0;
}

bool
mlc_wal_tags_are_wanted(void)
{
	if (XactLastRecEnd == InvalidXLogRecPtr)
		return false;
	return mlc_wal_tags_have_standby() || XLogArchivingActive();
}

/*  How many tags at the start of the array can form one run? */
static uint8
run_length(const MlcWrittenTag *tags, int ntags)
{
	int			limit = Min(ntags, PG_UINT8_MAX);
	uint8		count = 1;

	Assert(ntags > 0);
	while (count < limit && tags[count].tag.columns == tags[0].tag.columns)
		count++;
	return count;
}

static char *
put_bytes(char *end, const void *bytes, Size len)
{
	return (char *) memcpy(end, bytes, len) + len;
}

void
mlc_wal_tags_write(const MlcWrittenTag *tags, int ntags)
{
	char	   *note;
	char	   *end;

	if (!XLogStandbyInfoActive())
		return;
	if (MLC_FAULT_SKIP("results-log"))
		return;
	note = palloc(MAGIC_SIZE + ntags * (RUN_HEADER + sizeof(uint64)));
	end = put_bytes(note, MAGIC, MAGIC_SIZE);
	for (int first = 0; first < ntags;)
	{
		uint8		count = run_length(tags + first, ntags - first);

		end = put_bytes(end, &tags[first].tag.columns, sizeof(uint64));
		end = put_bytes(end, &count, sizeof(count));
		for (int i = first; i < first + count; i++)
			end = put_bytes(end, &tags[i].tag.name, sizeof(uint64));
		first += count;
	}
	XLogBeginInsert();
	XLogRegisterData(note, (int) (end - note));
	(void) XLogInsert(RM_XLOG_ID, XLOG_NOOP);
	pfree(note);
}

bool
mlc_wal_tags_is_note(XLogReaderState *record)
{
	if (XLogRecGetRmid(record) != RM_XLOG_ID)
		return false;
	if ((XLogRecGetInfo(record) & XLR_RMGR_INFO_MASK) != XLOG_NOOP)
		return false;
	return XLogRecGetDataLen(record) >= MAGIC_SIZE &&
		memcmp(XLogRecGetData(record), MAGIC, MAGIC_SIZE) == 0;
}

bool
mlc_wal_tags_stamp(XLogReaderState *record, MlcTick tick)
{
	const char *next = XLogRecGetData(record) + MAGIC_SIZE;
	const char *end = XLogRecGetData(record) + XLogRecGetDataLen(record);

	Assert(mlc_wal_tags_is_note(record));
	while ((Size) (end - next) >= RUN_HEADER)
	{
		uint8		count = (uint8) next[RUN_HEADER - 1];
		MlcReadTag	tag;

		if ((Size) (end - next) < RUN_HEADER + count * sizeof(uint64))
			return false;
		memcpy(&tag.columns, next, sizeof(uint64));
		next += RUN_HEADER;
		for (int i = 0; i < count; i++)
		{
			memcpy(&tag.name, next, sizeof(uint64));
			next += sizeof(uint64);
			mlc_stamps_write(tag.name, tag.columns, tick);
		}
	}
	return next == end;
}
