/*-------------------------------------------------------------------------
 *
 * queries/resultcache/incremental/rowset.c
 *	  Rows with weights, told apart by their bytes.
 *
 * A row that enters adds 1 to its weight and one that leaves takes 1 away, so
 * equal rows cancel.  No operator of a type is called.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/tupmacs.h"
#include "base/compat.h"
#include "common/hashfn.h"
#include "fmgr.h"
#include "queries/resultcache/incremental/attempt.h"
#include "queries/resultcache/incremental/rowset.h"
#include "utils/datum.h"

typedef struct RowBytes
{
	char	   *data;
	int			len;
} RowBytes;

typedef struct IndexedRow
{
	RowBytes	bytes;
	MlcWeightedRow *row;
	uint32		hash;
	char		status;			/* for simplehash */
} IndexedRow;

#define SH_PREFIX rowindex
#define SH_ELEMENT_TYPE IndexedRow
#define SH_KEY_TYPE RowBytes
#define SH_KEY bytes
#define SH_HASH_KEY(tb, key) hash_bytes((const unsigned char *) (key).data, (key).len)
#define SH_EQUAL(tb, a, b) ((a).len == (b).len && memcmp((a).data, (b).data, (a).len) == 0)
#define SH_STORE_HASH
#define SH_GET_HASH(tb, a) ((a)->hash)
#define SH_SCOPE static inline
#define SH_DEFINE
#define SH_DECLARE
#include "lib/simplehash.h"

MlcRowSet *
mlc_rowset_create(TupleDesc desc, const Bitmapset *ignored)
{
	MlcRowSet  *set = MemoryContextAllocZero(mlc_attempt_delta_memory(), sizeof(MlcRowSet));

	set->desc = desc;
	set->ignored = ignored;
	set->index = rowindex_create(mlc_attempt_delta_memory(), 16, NULL);
	initStringInfo(&set->key);
	return set;
}

/* Leaves out a varlena's header and the unused bits of a Datum, which vary for one value. */
static void
append_value(StringInfo out, Form_pg_attribute column, Datum value)
{
	if (column->attbyval)
	{
		Datum		word;

		store_att_byval(&word, value, column->attlen);
		appendBinaryStringInfoNT(out, (char *) &word, column->attlen);
	}
	else if (column->attlen == -1)
	{
		struct varlena *whole = PG_DETOAST_DATUM_PACKED(value);
		int			len = (int) VARSIZE_ANY_EXHDR(whole);

		appendBinaryStringInfoNT(out, (char *) &len, sizeof(len));
		appendBinaryStringInfoNT(out, VARDATA_ANY(whole), len);
		if ((Pointer) whole != DatumGetPointer(value))
			pfree(whole);
	}
	else
		appendBinaryStringInfoNT(out, DatumGetPointer(value),
								 (int) datumGetSize(value, false, column->attlen));
}

/* The result is valid until the next call. */
static RowBytes
bytes_of(MlcRowSet *set, const Datum *values, const bool *nulls)
{
	RowBytes	bytes;

	resetStringInfo(&set->key);
	for (int i = 0; i < set->desc->natts; i++)
	{
		if (set->ignored != NULL && bms_is_member(i, set->ignored))
			continue;
		appendStringInfoCharMacro(&set->key, (char) nulls[i]);
		if (!nulls[i])
			append_value(&set->key, TupleDescAttr(set->desc, i), values[i]);
	}
	bytes.data = set->key.data;
	bytes.len = set->key.len;
	return bytes;
}

MlcWeightedRow *
mlc_rowset_find(MlcRowSet *set, const Datum *values, const bool *nulls)
{
	IndexedRow *found = rowindex_lookup(set->index, bytes_of(set, values, nulls));

	if (found == NULL)
		return NULL;
	return found->row;
}

static MlcWeightedRow *
copy_row(TupleDesc desc, const Datum *values, const bool *nulls)
{
	Size		size = sizeof(MlcWeightedRow) + desc->natts * (sizeof(Datum) + sizeof(bool));
	MlcWeightedRow *row = palloc0(size);

	row->values = (Datum *) (row + 1);
	row->nulls = (bool *) (row->values + desc->natts);
	for (int i = 0; i < desc->natts; i++)
	{
		Form_pg_attribute column = TupleDescAttr(desc, i);

		row->nulls[i] = nulls[i];
		if (nulls[i])
			continue;
		if (column->attlen == -1)
			row->values[i] = PointerGetDatum(PG_DETOAST_DATUM_COPY(values[i]));
		else
			row->values[i] = datumCopy(values[i], column->attbyval, column->attlen);
	}
	return row;
}

MlcWeightedRow *
mlc_rowset_enter(MlcRowSet *set, const Datum *values, const bool *nulls)
{
	bool		found;
	IndexedRow *entry = rowindex_insert(set->index, bytes_of(set, values, nulls), &found);
	MemoryContext old;

	mlc_attempt_count_row();
	if (found)
		return entry->row;
	old = MemoryContextSwitchTo(mlc_attempt_delta_memory());
	entry->bytes.data = memcpy(palloc(set->key.len), set->key.data, set->key.len);
	entry->row = copy_row(set->desc, values, nulls);
	set->rows = lappend(set->rows, entry->row);
	MemoryContextSwitchTo(old);
	return entry->row;
}
