/*-------------------------------------------------------------------------
 *
 * invalidate/wal_tags.c
 *	  The note in WAL that tells standbys the tags of a commit.
 *
 * A note is a NOOP record, which recovery and logical decoding pass over and which no user can
 * write.  After a magic word come runs of tags, not aligned: their columns, their number in one
 * byte, and their names.
 *
 * A commit that wrote rows and has no note outdates its database on a standby (invalidate/replay.c).
 * So notes can be left out while no standby is connected and WAL is not archived.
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

/* It must change whenever readers come to rely on a tag that older writers lack, or writers to leave one out. */
#define MAGIC "mlc2"
#define MAGIC_SIZE (sizeof(MAGIC) - 1)
#define RUN_HEADER (sizeof(uint64) + 1)

static pg_atomic_uint32 *senders;

static void
attach(void *memory, bool found, LWLockPadded *locks)
{
	senders = memory;
}

void
mlc_wal_tags_init(void)
{
	static const MlcArea area = {.name = "mlcache standbys",.on_demand = sizeof(*senders),.attach = attach};

	mlc_area_want(&area);
}

static void
log_out(int code, Datum arg)
{
	(void) pg_atomic_fetch_sub_u32(senders, 1);
}

void
mlc_wal_tags_login(void)
{
	if (MyBackendType != B_WAL_SENDER || OidIsValid(MyDatabaseId))
		return;
	on_shmem_exit(log_out, 0);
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
	return XactLastRecEnd != InvalidXLogRecPtr && (mlc_wal_tags_have_standby() || XLogArchivingActive());
}

static char *
put(char *end, const void *bytes, Size len)
{
	return (char *) memcpy(end, bytes, len) + len;
}

void
mlc_wal_tags_write(const MlcWrittenTag *tags, int ntags)
{
	char	   *note;
	char	   *end;

	if (!XLogStandbyInfoActive() || MLC_FAULT_SKIP("results-log"))
		return;
	note = palloc(MAGIC_SIZE + ntags * (RUN_HEADER + sizeof(uint64)));
	end = put(note, MAGIC, MAGIC_SIZE);
	for (int i = 0; i < ntags;)
	{
		uint64		columns = tags[i].tag.columns;
		uint8	   *count = (uint8 *) put(end, &columns, sizeof(columns));

		end += RUN_HEADER;
		for (*count = 0; i < ntags && tags[i].tag.columns == columns && *count < PG_UINT8_MAX; ++*count)
			end = put(end, &tags[i++].tag.name, sizeof(uint64));
	}
	XLogBeginInsert();
	XLogRegisterData(note, (int) (end - note));
	(void) XLogInsert(RM_XLOG_ID, XLOG_NOOP);
	pfree(note);
}

bool
mlc_wal_tags_is_note(XLogReaderState *record)
{
	return XLogRecGetRmid(record) == RM_XLOG_ID && (XLogRecGetInfo(record) & XLR_RMGR_INFO_MASK) == XLOG_NOOP &&
		XLogRecGetDataLen(record) >= MAGIC_SIZE && memcmp(XLogRecGetData(record), MAGIC, MAGIC_SIZE) == 0;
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
		for (next += RUN_HEADER; count-- > 0; next += sizeof(uint64))
		{
			memcpy(&tag.name, next, sizeof(uint64));
			mlc_stamps_write(tag.name, tag.columns, tick);
		}
	}
	return next == end;
}
