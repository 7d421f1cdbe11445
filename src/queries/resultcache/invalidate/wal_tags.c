/*-------------------------------------------------------------------------
 *
 * queries/resultcache/invalidate/wal_tags.c
 *	  The note in WAL that tells standbys the tags of a commit.
 *
 * A note is a NOOP record, which recovery and logical decoding pass over and
 * which no user can write.  After a magic word come runs of tags, not aligned:
 * their columns, their number in one byte, and the tags themselves.  After the
 * number 0 comes a section of queries/resultcache/invalidate/wal_rows.c instead.
 *
 * A commit that wrote rows and has no note invalidates its database on a
 * standby (queries/resultcache/invalidate/replay.c).  So notes can be left out while no standby is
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
#include "miscadmin.h"
#include "port/atomics.h"
#include "queries/resultcache/invalidate/wal_tags.h"
#include "storage/ipc.h"

/*
 * The magic word must change whenever readers come to rely on a tag that older
 * writers lack, or writers to leave one out.
 */
#define ANY_MAGIC "mlc"
#define MAGIC ANY_MAGIC "4"
#define MAGIC_SIZE (sizeof(MAGIC) - 1)
#define RUN_HEADER ((int) sizeof(uint64) + 1)

static pg_atomic_uint32 *senders;	/* physical WAL senders, in shared memory */

void
mlc_wal_tags_init(void)
{
	static const MlcArea area = {
		.name = "mlcache standbys",
		.on_demand = sizeof(*senders),
		.memory = (void **) &senders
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

/* Appends the header of a run without tags, and returns the offset of their number. */
static int
begin_run(StringInfo note, uint64 columns)
{
	appendBinaryStringInfoNT(note, (const char *) &columns, sizeof(columns));
	appendStringInfoChar(note, 0);
	return note->len - 1;
}

void
mlc_wal_tags_begin(StringInfo note, const MlcWrittenTag *tags, int ntags)
{
	uint64		columns = 0;
	uint8		count = 0;
	int			run = 0;

	initStringInfo(note);
	appendStringInfoString(note, MAGIC);
	for (int i = 0; i < ntags; i++)
	{
		if (tags[i].is_local)
			continue;
		if (tags[i].tag.columns != columns || count == PG_UINT8_MAX)
		{
			columns = tags[i].tag.columns;
			count = 0;
			run = begin_run(note, columns);
		}
		Assert(run > 0);
		note->data[run] = (char) ++count;
		appendBinaryStringInfoNT(note, (const char *) &tags[i].tag.name, sizeof(uint64));
	}
}

void
mlc_wal_tags_add_section(StringInfo note, uint64 relation, uint64 columns, const MlcSentRows *sent)
{
	(void) begin_run(note, columns);
	mlc_wal_rows_write(note, relation, sent);
}

void
mlc_wal_tags_write(StringInfo note)
{
	/* A test writes the note of another release, which lacks our tags. */
	if (MLC_FAULT_SKIP("results-release"))
	{
		note->data[MAGIC_SIZE - 1]--;
		note->len = MAGIC_SIZE;
	}
	if (XLogStandbyInfoActive() && !MLC_FAULT_SKIP("results-log"))
	{
		XLogBeginInsert();
		XLogRegisterData(note->data, note->len);
		(void) XLogInsert(RM_XLOG_ID, XLOG_NOOP);
	}
	pfree(note->data);
}

bool
mlc_wal_tags_is_note(XLogReaderState *record)
{
	if (XLogRecGetRmid(record) != RM_XLOG_ID)
		return false;
	if ((XLogRecGetInfo(record) & XLR_RMGR_INFO_MASK) != XLOG_NOOP)
		return false;
	return XLogRecGetDataLen(record) >= MAGIC_SIZE &&
		memcmp(XLogRecGetData(record), ANY_MAGIC, strlen(ANY_MAGIC)) == 0;
}

/* The caller has checked the note's length. */
static uint64
read_word(StringInfo note)
{
	uint64		word;

	memcpy(&word, note->data + note->cursor, sizeof(word));
	note->cursor += (int) sizeof(word);
	return word;
}

bool
mlc_wal_tags_stamp(XLogReaderState *record, MlcTick tick)
{
	StringInfoData note = {
		.data = XLogRecGetData(record),
		.len = (int) XLogRecGetDataLen(record),
		.cursor = MAGIC_SIZE
	};

	Assert(mlc_wal_tags_is_note(record));
	if (memcmp(note.data, MAGIC, MAGIC_SIZE) != 0 && !MLC_FAULT_SKIP("standby-magic"))
		return false;
	while (note.len - note.cursor >= RUN_HEADER)
	{
		uint64		columns = read_word(&note);
		uint8		count = (uint8) note.data[note.cursor++];

		if (note.len - note.cursor < count * (int) sizeof(uint64))
			return false;
		if (count == 0 && !mlc_wal_rows_replay(&note, columns, XLogRecGetXid(record), tick))
			return false;
		for (int i = 0; i < count; i++)
			mlc_stamps_write(read_word(&note), columns, tick);
	}
	return note.cursor == note.len;
}
