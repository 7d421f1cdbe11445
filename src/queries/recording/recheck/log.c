/*-------------------------------------------------------------------------
 *
 * queries/recording/recheck/log.c
 *	  The rows that a transaction keeps for rechecks, and their format.
 *
 * A logged row has only the values that quals test, and none that is large or
 * out of line.  Each value carries its column and type, so a reader needs no
 * history of the table's columns.  What a savepoint takes back stays in the
 * log, which then says that it is not exact.
 *
 * The log is local until the commit copies it to queries/recording/recheck/ring.c, and needs no
 * lock.  A row that was taken must not be dropped without a mark in "omitted".
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "access/xact.h"
#include "base/commit.h"
#include "base/compat.h"
#include "base/fault.h"
#include "base/list.h"
#include "model/readtag.h"
#include "queries/recording/recheck/log.h"
#include "utils/datum.h"

#define LARGEST_VALUE 2048		/* bytes */

/* The limit for the rows of one table in one transaction. */
#define MAX_TABLE_BYTES Min(mlc_ring_size() / 8, (Size) 16 * 1024 * 1024)

/* Header of a value.  A Datum follows, or the bytes that one would point to. */
typedef struct LoggedValue
{
	Oid			type;
	AttrNumber	attno;
	uint16		size;			/* aligned bytes that follow; 0 for NULL */
} LoggedValue;

/*
 * The numbers that a partition's columns have in its root, which are those of masks.  They
 * travel as a row that has changed no column.
 */
typedef struct RootNumbers
{
	MlcLoggedRow head;
	AttrNumber	attnos[MaxHeapAttributeNumber]; /* 0 for a dropped column */
} RootNumbers;

static List *tables = NIL;		/* MlcRingRows, in TopTransactionContext */
static bool in_ring = false;	/* the commit has copied "tables" */

/* Finds or begins the transaction's log for the table with this tag. */
static MlcRingRows *
table_of(uint64 relation)
{
	MlcRingRows *fresh;
	MemoryContext old;

	foreach_ptr(MlcRingRows, table, tables)
	{
		if (table->relation == relation)
			return table;
	}
	old = MemoryContextSwitchTo(mlc_commit_context());
	fresh = palloc0(sizeof(MlcRingRows));
	fresh->relation = relation;
	fresh->xid = GetTopFullTransactionId();
	initStringInfo(&fresh->rows);
	tables = lcons(fresh, tables);
	MemoryContextSwitchTo(old);
	return fresh;
}

/*
 * Writes a column's value "offset" bytes past the end of "out", whose length
 * stays.  Returns the bytes used, or 0 if the value is not logged.
 */
static uint32
put_value(StringInfo out, uint32 offset, TupleTableSlot *row, AttrNumber attno, Size longest)
{
	Form_pg_attribute column = TupleDescAttr(row->tts_tupleDescriptor, attno - 1);
	bool		isnull;
	Datum		value = slot_getattr(row, attno, &isnull);
	const void *bytes = &value;
	Size		len = sizeof(Datum);
	LoggedValue *head;

	Assert(offset == MAXALIGN(offset));
	if (isnull)
		len = 0;
	else if (!column->attbyval)
	{
		bytes = DatumGetPointer(value);
		len = datumGetSize(value, false, column->attlen);
		if (len > longest)
			return 0;
		if (column->attlen == -1 && VARATT_IS_EXTERNAL(bytes))
			return 0;
	}
	enlargeStringInfo(out, (int) (offset + sizeof(LoggedValue) + MAXALIGN(len)));
	head = (LoggedValue *) (out->data + out->len + offset);
	head->type = column->atttypid;
	head->attno = attno;
	head->size = MAXALIGN(len);

	/* The row may go into WAL, where its padding must not show stray memory. */
	if (len > 0)
		memset((char *) (head + 1) + head->size - MAXIMUM_ALIGNOF, 0, MAXIMUM_ALIGNOF);
	memcpy(head + 1, bytes, len);
	return sizeof(LoggedValue) + head->size;
}

/*
 * Appends a row with its tested columns.  The length of "out" moves last, so
 * that an error leaves no half row.
 */
static void
put_row(StringInfo out, const MlcWatched *watched, TupleTableSlot *row,
		uint64 changed, uint64 tested, int sign, Size longest)
{
	MlcLoggedRow head = {changed, watched->relid, sizeof(MlcLoggedRow), sign};

	enlargeStringInfo(out, sizeof(head));
	for (int i = 0; i < row->tts_tupleDescriptor->natts; i++)
		if (watched->columns[i].bit & tested)
			head.size += put_value(out, head.size, row, (AttrNumber) (i + 1), longest);
	memcpy(out->data + out->len, &head, sizeof(head));
	out->len += (int) head.size;
}

void
mlc_log_append(StringInfo out, const MlcWatched *watched, TupleTableSlot *row, uint64 changed,
			   int sign, Size longest)
{
	slot_getallattrs(row);
	put_row(out, watched, row, changed, MLC_COLUMNS_ALL, sign, longest);
}

void
mlc_log_append_numbers(StringInfo out, const MlcWatched *watched, TupleDesc desc)
{
	RootNumbers numbers = {.head.relid = watched->relid};
	bool		is_renumbered = false;

	for (int i = 0; i < desc->natts; i++)
	{
		numbers.attnos[i] = watched->columns[i].hasher.attnum;
		if (watched->columns[i].bit != 0 && numbers.attnos[i] != i + 1)
			is_renumbered = true;
	}
	numbers.head.size = MAXALIGN(offsetof(RootNumbers, attnos) + desc->natts * sizeof(AttrNumber));
	if (is_renumbered)
		appendBinaryStringInfoNT(out, (const char *) &numbers, numbers.head.size);
}

/* Gives up the rows that change no more than these columns, which leaves room for the others. */
static void
omit_rows(MlcRingRows *table, uint64 columns)
{
	char	   *data = table->rows.data;
	int			kept = 0;

	table->omitted |= columns;
	for (int offset = 0; offset < table->rows.len;)
	{
		MlcLoggedRow row = *(MlcLoggedRow *) (data + offset);

		Assert(row.size >= sizeof(MlcLoggedRow));
		if ((row.changed & ~table->omitted) != 0)
		{
			memmove(data + kept, data + offset, row.size);
			kept += (int) row.size;
		}
		offset += (int) row.size;
	}
	table->rows.len = kept;
}

/* Readers cannot tell the versions of an update apart unless a tested column has changed. */
static inline bool
needs_old_row(uint64 changed, uint64 tested)
{
	if (MLC_FAULT_SKIP("recheck-old-row"))
		return false;
	return (changed & tested) != 0;
}

bool
mlc_log_row(const MlcWatched *watched, TupleTableSlot *old, TupleTableSlot *new, uint64 changed)
{
	MlcRingHint hint = mlc_ring_hint(watched->relation);
	MlcRingRows *table;

	if ((changed & hint.read) == 0 || in_ring)
		return false;
	table = table_of(watched->relation);
	if ((changed & ~table->omitted) == 0)
		return true;

	table->subxact = GetCurrentSubTransactionId();
	if (old != NULL && new != NULL && !needs_old_row(changed, hint.tested))
		put_row(&table->rows, watched, new, changed, hint.tested, 0, LARGEST_VALUE);
	else
	{
		if (new != NULL)
			put_row(&table->rows, watched, new, changed, hint.tested, 1, LARGEST_VALUE);
		if (old != NULL)
			put_row(&table->rows, watched, old, changed, hint.tested, -1, LARGEST_VALUE);
	}
	if ((Size) table->rows.len > MAX_TABLE_BYTES)
		omit_rows(table, changed);
	return true;
}

uint64
mlc_log_omitted(uint64 relation)
{
	return table_of(relation)->omitted;
}

void
mlc_log_abort_subxact(SubTransactionId subxact)
{
	foreach_ptr(MlcRingRows, table, tables)
	{
		if (table->subxact >= subxact)
			table->has_rolled_back = true;
	}
}

bool
mlc_log_before_commit(void)
{
	Assert(!in_ring);
	in_ring = tables != NIL && mlc_ring_begin_commit(tables);
	return in_ring;
}

void
mlc_log_end(uint64 tick)
{
	if (in_ring)
		mlc_ring_end_commit(tick);
	in_ring = false;
	tables = NIL;
}

/* Runs the variable "logged" through the values of a row. */
#define foreach_value(row) \
	for (const LoggedValue *logged = (const LoggedValue *) ((row) + 1); \
		 (const char *) logged < (const char *) (row) + (row)->size; \
		 logged = (const LoggedValue *) ((const char *) (logged + 1) + logged->size))

/* Returns false if the writer has seen another definition of the column. */
static inline bool
read_value(const LoggedValue *logged, Form_pg_attribute column, Datum *value, bool *isnull)
{
	if (column->atttypid != logged->type)
		return false;
	*isnull = logged->size == 0;
	if (*isnull)
		return true;
	if (column->attbyval)
		*value = *(const Datum *) (logged + 1);
	else
		*value = PointerGetDatum(logged + 1);
	return true;
}

void
mlc_log_read(const MlcLoggedRow *row, TupleTableSlot *slot, bool *known)
{
	TupleDesc	desc = slot->tts_tupleDescriptor;

	ExecClearTuple(slot);
	memset(known, false, desc->natts);
	foreach_value(row)
	{
		int			i = logged->attno - 1;

		if (i < desc->natts)
			known[i] = read_value(logged, TupleDescAttr(desc, i),
								  &slot->tts_values[i], &slot->tts_isnull[i]);
	}
	ExecStoreVirtualTuple(slot);
}

bool
mlc_log_value(const MlcLoggedRow *row, AttrNumber attno, Form_pg_attribute column,
			  Datum *value, bool *isnull)
{
	foreach_value(row)
	{
		if (logged->attno == attno)
			return read_value(logged, column, value, isnull);
	}
	return false;
}

/* ---- rows that were appended with all their values ---- */

/* A wrong answer costs only a hit, since readers notice a missing value. */
static bool
is_tested(const LoggedValue *logged, Oid relid, const RootNumbers *numbers, uint64 tested)
{
	AttrNumber	attno = logged->attno;

	if (numbers->head.relid == relid && attno > 0 && attno <= MaxHeapAttributeNumber)
		attno = numbers->attnos[attno - 1];
	return attno <= 0 || (mlc_readtag_column(attno) & tested) != 0;
}

/* Moves a row with only its tested values to "to", which is the row itself or lies before it. */
static void
move_tested(MlcLoggedRow *to, const MlcLoggedRow *row, const RootNumbers *numbers, uint64 tested)
{
	MlcLoggedRow head = *row;
	const char *end = (const char *) row + row->size;
	const char *next = (const char *) (row + 1);

	head.size = sizeof(MlcLoggedRow);
	while (next < end)
	{
		const LoggedValue *logged = (const LoggedValue *) next;
		Size		size = sizeof(LoggedValue) + logged->size;

		next += size;
		if (next <= end && is_tested(logged, head.relid, numbers, tested))
		{
			memmove((char *) to + head.size, logged, size);
			head.size += size;
		}
	}
	*to = head;
}

/*
 * Can the row that enters stand for the one that leaves too?  The values are compared, since
 * WAL of release 1.6 has no numbers, and so we may have kept some that the update has changed.
 */
static bool
stands_for_both(const MlcLoggedRow *new, const MlcLoggedRow *old, uint64 tested)
{
	if (new->sign != 1 || old->sign != -1 || needs_old_row(old->changed, tested))
		return false;
	if (new->changed != old->changed || new->relid != old->relid || new->size != old->size)
		return false;
	return memcmp(new + 1, old + 1, new->size - sizeof(MlcLoggedRow)) == 0;
}

uint64
mlc_log_narrow(StringInfo rows, MlcRingHint hint)
{
	RootNumbers numbers;
	MlcLoggedRow *previous = NULL;
	uint64		left_out = 0;
	int			kept = 0;

	numbers.head.relid = InvalidOid;
	for (int offset = 0; offset < rows->len;)
	{
		const MlcLoggedRow *row = (const MlcLoggedRow *) (rows->data + offset);
		MlcLoggedRow *narrow = (MlcLoggedRow *) (rows->data + kept);

		offset += (int) row->size;
		if (row->changed == 0 && !MLC_FAULT_SKIP("standby-numbers"))
		{
			memset(&numbers, 0, sizeof(numbers));
			memcpy(&numbers, row, Min(row->size, sizeof(numbers)));
		}
		if ((row->changed & hint.read) == 0)
		{
			left_out |= row->changed;
			continue;
		}
		move_tested(narrow, row, &numbers, hint.tested);
		if (previous != NULL && stands_for_both(previous, narrow, hint.tested))
			previous->sign = 0;
		else
		{
			previous = narrow;
			kept += (int) narrow->size;
		}
	}
	rows->len = kept;
	return left_out;
}
