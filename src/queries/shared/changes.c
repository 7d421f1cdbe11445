/*-------------------------------------------------------------------------
 *
 * queries/shared/changes.c
 *	  Which columns an update has changed.
 *
 * Most updates leave each value where it was in the tuple.  Then the bytes tell, and neither row
 * is taken apart.  A value out of line counts as changed if it has a new pointer.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "base/compat.h"
#include "base/fault.h"
#include "queries/shared/changes.h"
#include "utils/datum.h"

static bool
have_same_frame(HeapTuple old, HeapTuple new)
{
	int			natts = HeapTupleHeaderGetNatts(old->t_data);

	return old->t_len == new->t_len && old->t_data->t_hoff == new->t_data->t_hoff &&
		natts == HeapTupleHeaderGetNatts(new->t_data) && HeapTupleHasNulls(old) == HeapTupleHasNulls(new) &&
		(!HeapTupleHasNulls(old) || memcmp(old->t_data->t_bits, new->t_data->t_bits, BITMAPLEN(natts)) == 0);
}

/* The offset of the next byte that differs, or len. */
static inline Size
next_difference(const char *was, const char *is, Size from, Size len)
{
	while (from + sizeof(uint64) <= len && memcmp(was + from, is + from, sizeof(uint64)) == 0)
		from += sizeof(uint64);
	while (from < len && was[from] == is[from])
		from++;
	return from;
}

/* Where a value ends whose predecessor ends at this offset. */
static inline Size
end_of_value(Form_pg_attribute attribute, const char *data, Size offset)
{
	Size		start = att_align_pointer(offset, attribute->attalign, attribute->attlen, data + offset);

	return att_addlength_pointer(start, attribute->attlen, data + start);
}

/* Returns 0 if some value has another place or length. */
static uint64
compare_bytes(const MlcWatched *watched, TupleDesc desc, HeapTuple old, HeapTuple new)
{
	const char *was = (const char *) GETSTRUCT(old);
	const char *is = (const char *) GETSTRUCT(new);
	Size		len = old->t_len - old->t_data->t_hoff;
	Size		difference = next_difference(was, is, 0, len);
	Size		end = 0;
	uint64		columns = MLC_COLUMNS_SYSTEM;

	for (int i = 0; difference < len && i < desc->natts; i++)
	{
		Size		offset = end;

		if (HeapTupleHasNulls(old) && att_isnull(i, old->t_data->t_bits))
			continue;
		if ((end = end_of_value(TupleDescAttr(desc, i), was, offset)) <= difference)
			continue;
		if (end != end_of_value(TupleDescAttr(desc, i), is, offset) && !MLC_FAULT_SKIP("tags-moved-value"))
			return 0;
		columns |= watched->columns[i].bit;
		difference = next_difference(was, is, end, len);
	}
	return columns;
}

static bool
differs(TupleTableSlot *row, TupleTableSlot *updated, int i)
{
	Form_pg_attribute attribute = TupleDescAttr(row->tts_tupleDescriptor, i);

	if (row->tts_isnull[i] || updated->tts_isnull[i])
		return row->tts_isnull[i] != updated->tts_isnull[i];
	if (attribute->attbyval)
		return row->tts_values[i] != updated->tts_values[i];
	if (datumIsEqual(row->tts_values[i], updated->tts_values[i], false, attribute->attlen))
		return false;

	/* An ORM writes every column, and the new row may not be compressed yet. */
	return attribute->attlen != -1 || !VARATT_IS_COMPRESSED(DatumGetPointer(row->tts_values[i])) ||
		!datum_image_eq(row->tts_values[i], updated->tts_values[i], false, -1);
}

static uint64
compare_values(const MlcWatched *watched, TupleTableSlot *row, TupleTableSlot *updated)
{
	uint64		columns = MLC_COLUMNS_SYSTEM;

	slot_getallattrs(row);
	slot_getallattrs(updated);
	for (int i = 0; i < row->tts_tupleDescriptor->natts; i++)
		if (differs(row, updated, i))
			columns |= watched->columns[i].bit;
	return columns;
}

uint64
mlc_changes_of(const MlcWatched *watched, TupleTableSlot *row, TupleTableSlot *updated)
{
	HeapTuple	old = ExecFetchSlotHeapTuple(row, false, NULL);
	HeapTuple	new = ExecFetchSlotHeapTuple(updated, false, NULL);
	uint64		columns = have_same_frame(old, new) ? compare_bytes(watched, row->tts_tupleDescriptor, old, new) : 0;

	return columns != 0 ? columns : compare_values(watched, row, updated);
}
