/*-------------------------------------------------------------------------
 *
 * queries/resultcache/invalidate/wal_rows.c
 *	  The written rows in a commit's note, from the writer to a standby's ring.
 *
 * The primary knows no hints of a standby, so it sends every short value.  It keeps these
 * rows apart from its own log, whose ring they would flood.  For the same reason the standby
 * drops the rows and values that its hints do not ask for.
 *
 * A section has a table's tag, the size of its rows in words, whether some were rolled
 * back, and the rows in the format of queries/recording/recheck/log.c.  Each word of a row is XORed
 * with that of the row before.  A word is sent as a mask of its bytes that are not zero, and
 * those.
 *
 * Only the standby can say that rows are logged, once its own ring has them.  Any other
 * section is a gap.  test/model/replay.py checks these rules.
 *
 * Locks: the caller of mlc_wal_rows_replay() holds that of the WAL reader.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "base/commit.h"
#include "base/fault.h"
#include "queries/resultcache/invalidate/wal_rows.h"
#include "utils/guc.h"

#define LONGEST_VALUE 64		/* bytes */
#define MAX_TABLE_BYTES (256 * 1024)	/* of rows, before they are packed */
#define MAX_NOTE_BYTES (1024 * 1024)	/* beyond which a note gets no more
										 * rows */

#define WORD ((int) sizeof(uint64))
#define HEADER_WORDS ((int) sizeof(MlcLoggedRow) / WORD)

/* No entry depends on this tag, since no partition has the Oid 1. */
#define SENT_TAG(relation) mlc_readtag_unseen_in(relation, 1)

bool		mlc_standby_rows = false;

void
mlc_wal_rows_define_setting(void)
{
	DefineCustomBoolVariable("mlcache.standby_rows",
							 "Sends written rows to standbys, so that they can recheck and "
							 "maintain cached results.",
							 "It counts on the primary, and adds to WAL while a standby is connected.",
							 &mlc_standby_rows, false, PGC_SUSET, 0, NULL, NULL, NULL);
}

/* ---- on the primary ---- */

void
mlc_wal_rows_keep(MlcSentRows *sent, const MlcWatched *watched, TupleTableSlot *old,
				  TupleTableSlot *new, uint64 changed)
{
	/* Rows are whole words only where values are aligned to them. */
	if (sent->is_incomplete || MAXIMUM_ALIGNOF != WORD)
		return;
	if (sent->rows.data == NULL)
	{
		MemoryContext caller = MemoryContextSwitchTo(mlc_commit_context());

		initStringInfo(&sent->rows);
		MemoryContextSwitchTo(caller);
	}
	if (watched->relid != watched->root && watched->relid != sent->relid)
		mlc_log_append_numbers(&sent->rows, watched, (new != NULL ? new : old)->tts_tupleDescriptor);
	sent->relid = watched->relid;
	sent->subxact = GetCurrentSubTransactionId();
	if (new != NULL)
		mlc_log_append(&sent->rows, watched, new, changed, 1, LONGEST_VALUE);
	if (old != NULL)
		mlc_log_append(&sent->rows, watched, old, changed, -1, LONGEST_VALUE);
	sent->is_incomplete = sent->rows.len > MAX_TABLE_BYTES;
}

/* Writes at most WORD + 1 bytes, and returns their end. */
static inline uint8 *
pack(uint8 *out, uint64 word)
{
	uint8	   *end = out + 1;
	uint8		mask = 0;

	for (int i = 0; word != 0; i++, word >>= BITS_PER_BYTE)
	{
		if ((uint8) word == 0)
			continue;
		mask |= 1 << i;
		*end++ = (uint8) word;
	}
	*out = mask;
	return end;
}

/* A word of the row before, which has "size" words and ends where this one begins. */
static inline uint64
word_before(const uint64 *row, int size, int i)
{
	if (i >= size)
		return 0;
	return row[i - size];
}

static uint8 *
pack_rows(uint8 *out, const MlcSentRows *sent)
{
	int			size_before = 0;

	mlc_log_foreach(row, sent)
	{
		const uint64 *words = (const uint64 *) row;
		int			size = row->size / WORD;

		for (int i = 0; i < size; i++)
			out = pack(out, words[i] ^ word_before(words, size_before, i));
		size_before = size;
	}
	return out;
}

void
mlc_wal_rows_write(StringInfo note, uint64 relation, const MlcSentRows *sent)
{
	int			nwords = 0;
	uint8	   *out;

	if (mlc_wal_rows_are_sent(sent) && note->len < MAX_NOTE_BYTES)
		nwords = sent->rows.len / WORD;
	enlargeStringInfo(note, (3 + nwords) * (WORD + 1));
	out = pack((uint8 *) note->data + note->len, relation);
	out = pack(out, nwords);
	out = pack(out, sent->has_rolled_back && !MLC_FAULT_SKIP("standby-savepoint"));
	if (nwords > 0)
		out = pack_rows(out, sent);
	note->len = (int) ((char *) out - note->data);
}

/* ---- on a standby ---- */

/* If the note is too short, its cursor ends up past its length. */
static inline uint8
next_byte(StringInfo note)
{
	if (note->cursor++ >= note->len)
		return 0;
	return (uint8) note->data[note->cursor - 1];
}

static inline uint64
unpack(StringInfo note)
{
	uint64		word = 0;
	int			shift = 0;

	for (uint8 mask = next_byte(note); mask != 0; mask >>= 1, shift += BITS_PER_BYTE)
	{
		if (mask & 1)
			word |= (uint64) next_byte(note) << shift;
	}
	return word;
}

/* Returns whether the note has rows of just so many words. */
static bool
unpack_rows(StringInfo note, uint64 *words, int nwords)
{
	int			size_before = 0;

	while (nwords >= HEADER_WORDS)
	{
		int			size;

		for (int i = 0; i < HEADER_WORDS; i++)
			words[i] = unpack(note) ^ word_before(words, size_before, i);
		size = ((const MlcLoggedRow *) words)->size / WORD;
		if (size < HEADER_WORDS || size > nwords)
			return false;
		for (int i = HEADER_WORDS; i < size; i++)
			words[i] = unpack(note) ^ word_before(words, size_before, i);
		size_before = size;
		words += size;
		nwords -= size;
	}
	return nwords == 0 && note->cursor <= note->len;
}

bool
mlc_wal_rows_replay(StringInfo note, uint64 columns, TransactionId xid, MlcTick tick)
{
	/* Allocating could fail, and the commit would not be read a second time. */
	static uint64 words[MAX_TABLE_BYTES / WORD];
	MlcRingRows table = {.relation = unpack(note),.rows.data = (char *) words};
	uint64		nwords = unpack(note);
	MlcRingHint hint = mlc_ring_hint(table.relation);
	uint64		unlogged = 0;
	bool		is_logged = false;

	table.has_rolled_back = unpack(note) != 0;
	if (nwords > lengthof(words) || !unpack_rows(note, words, (int) nwords))
		return false;
	if (MLC_FAULT_SKIP("standby-narrow"))
		hint.tested = MLC_COLUMNS_ALL;
	if ((hint.read & columns) != 0)
	{
		table.rows.len = (int) nwords * WORD;
		unlogged = mlc_log_narrow(&table.rows, hint);
	}
	if (table.rows.len > 0)
	{
		table.xid = FullTransactionIdFromU64(mlc_ring_widen_xid(xid, ReadNextFullTransactionId()));
		is_logged = mlc_ring_add_replayed(&table, tick);
	}
	if (is_logged || MLC_FAULT_SKIP("standby-own-ring"))
		mlc_stamps_write(mlc_readtag_logged(table.relation), columns, tick);
	else
		unlogged = columns;
	if (unlogged != 0 && !MLC_FAULT_SKIP("standby-left-out"))
		mlc_stamps_write(mlc_readtag_rows(table.relation), unlogged, tick);
	if (nwords > 0)
		mlc_stamps_write(SENT_TAG(table.relation), MLC_COLUMNS_ALL, tick);
	return true;
}

MlcTick
mlc_wal_rows_last_sent(uint64 relation)
{
	return mlc_stamps_read(SENT_TAG(relation), MLC_COLUMNS_ALL);
}
