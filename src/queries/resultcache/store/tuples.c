/*-------------------------------------------------------------------------
 *
 * queries/resultcache/store/tuples.c
 *	  The value of a cached statement: its rows, and what else its plan would have shown.
 *
 * Rows are kept as datums, so the client's formats and encoding apply to a hit
 * as to a run.
 *
 * A heap tuple has a header of 24 bytes, which would be most of a narrow row.
 * So a row here is a bit for each column that is NULL, and then the other
 * values.  Only those are aligned that a slot will point to.  As in a heap
 * tuple, padding is zero, which no short header is.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/detoast.h"
#include "access/htup_details.h"
#include "base/compat.h"
#include "base/list.h"
#include "catalog/pg_inherits.h"
#include "nodes/makefuncs.h"
#include "optimizer/optimizer.h"
#include "queries/resultcache/store/tuples.h"
#include "utils/datum.h"

/* A row without columns takes a byte too, or it could not be counted. */
#define NULLS_SIZE(desc) ((desc)->natts / BITS_PER_BYTE + 1)

/* Adds so many bytes, and returns the first. */
static inline char *
extend(StringInfo out, Size len)
{
	if (unlikely(out->len + len >= (Size) out->maxlen))
		enlargeStringInfo(out, (int) len);
	out->len += (int) len;
	return out->data + out->len - len;
}

static inline void
pad_to(StringInfo out, Size len)
{
	while ((Size) out->len < len)
		*extend(out, 1) = '\0';
}

static void
append_aligned(StringInfo out, const void *data, Size len)
{
	pad_to(out, MAXALIGN(out->len));
	memcpy(extend(out, len), data, len);
	pad_to(out, MAXALIGN(out->len));
}

#define HEAD(out) ((MlcTuples *) (out)->data)

void
mlc_tuples_begin(StringInfo out, TupleDesc desc)
{
	Size		size = offsetof(MlcTuples, typmods) + desc->natts * sizeof(int32);
	MlcTuples  *head = palloc0(size);

	head->first_row = (int) MAXALIGN(size);
	for (int i = 0; i < desc->natts; i++)
		head->typmods[i] = TupleDescAttr(desc, i)->atttypmod;
	initStringInfo(out);
	append_aligned(out, head, size);
	HEAD(out)->end_of_rows = out->len;
}

/* May the value get a header of one byte?  This is the rule for heap tuples. */
static inline bool
can_shorten_header(Form_pg_attribute column, char *data)
{
	if (column->attlen != -1 || column->attstorage == TYPSTORAGE_PLAIN)
		return false;
	return VARATT_CAN_MAKE_SHORT(data);
}

/* The value is not NULL, and not stored out of line. */
static inline void
append_value(StringInfo out, Form_pg_attribute column, Datum value)
{
	char	   *data = DatumGetPointer(value);

	if (column->attbyval)
	{
		Datum		word;

		store_att_byval(&word, value, column->attlen);
		memcpy(extend(out, column->attlen), &word, column->attlen);
	}
	else if (can_shorten_header(column, data))
	{
		Size		size = VARATT_CONVERTED_SHORT_SIZE(data);
		char	   *copy = extend(out, size);

		SET_VARSIZE_SHORT(copy, size);
		memcpy(copy + VARHDRSZ_SHORT, VARDATA(data), size - VARHDRSZ_SHORT);
	}
	else
	{
		Size		size = datumGetSize(value, false, column->attlen);

		Assert(column->attlen != -1 || !VARATT_IS_EXTERNAL(data));
		pad_to(out, att_align_datum(out->len, column->attalign, column->attlen, value));
		memcpy(extend(out, size), data, size);
	}
}

bool
mlc_tuples_append(StringInfo out, TupleTableSlot *slot, Size limit)
{
	TupleDesc	desc = slot->tts_tupleDescriptor;
	int			nulls = out->len;

	Assert(HEAD(out)->end_of_rows == out->len);
	pad_to(out, nulls + NULLS_SIZE(desc));
	slot_getallattrs(slot);
	for (int i = 0; i < desc->natts; i++)
	{
		Form_pg_attribute column = TupleDescAttr(desc, i);
		Datum		value = slot->tts_values[i];

		if (slot->tts_isnull[i])
			((uint8 *) out->data)[nulls + i / BITS_PER_BYTE] |= 1 << (i % BITS_PER_BYTE);
		else if (column->attlen != -1)
			append_value(out, column, value);
		else if (out->len + toast_datum_size(value) <= limit)
		{
			struct varlena *stored = (struct varlena *) DatumGetPointer(value);

			/* Vacuum may remove what a TOAST pointer points to. */
			append_value(out, column, PointerGetDatum(detoast_external_attr(stored)));
		}
		else
			return false;
	}
	HEAD(out)->end_of_rows = out->len;
	return (Size) out->len <= limit;
}

static void
add_relation(StringInfo out, const MlcTuplesRelation *relation, const Bitmapset *columns)
{
	MlcTuplesRelation copy = *relation;

	copy.columns_size = 0;
	if (columns)
		copy.columns_size = offsetof(Bitmapset, words) + columns->nwords * sizeof(bitmapword);
	append_aligned(out, &copy, sizeof(copy));
	if (columns)
		append_aligned(out, columns, copy.columns_size);
}

Cost
mlc_tuples_planning_cost(const PlannedStmt *stmt)
{
	return 1000 * cpu_operator_cost * list_length(stmt->rtable);
}

bool
mlc_tuples_add_plan(StringInfo out, const PlannedStmt *stmt)
{
	bool		has_children = false;

	HEAD(out)->cost = stmt->planTree->total_cost + mlc_tuples_planning_cost(stmt);
	foreach_ptr(RangeTblEntry, rte, stmt->rtable)
	{
		MlcTuplesRelation relation = {.relid = rte->relid,.relkind = rte->relkind};
		const		MlcRights *privileges = MLC_PLAN_RIGHTS(stmt, rte);
		const Bitmapset *columns = NULL;

		if (!OidIsValid(rte->relid))
			continue;
		if (privileges != NULL)
		{
			relation.checked = privileges->requiredPerms != 0;
			relation.check_as = privileges->checkAsUser;
			columns = privileges->selectedCols;
		}
		add_relation(out, &relation, columns);
		if (rte->relkind == RELKIND_PARTITIONED_TABLE)
			HEAD(out)->locks_more = true;
		if (rte->relkind == RELKIND_RELATION && has_subclass(rte->relid))
			has_children = true;
	}
	return has_children;
}

void
mlc_tuples_add_locks(StringInfo out, const List *relids)
{
	ListCell   *lc;

	foreach(lc, relids)
	{
		MlcTuplesRelation relation = {.relid = lfirst_oid(lc)};

		add_relation(out, &relation, NULL);
		HEAD(out)->has_inner_reads = true;
		HEAD(out)->locks_more = true;
	}
}

MlcTuplesRelation *
mlc_tuples_next_relation(const MlcEntry *entry, MlcTuplesRelation *last)
{
	char	   *next;

	if (last == NULL)
		next = mlc_entry_value(entry) + MAXALIGN(mlc_tuples_of(entry)->end_of_rows);
	else
		next = (char *) last + MAXALIGN(sizeof(*last)) + MAXALIGN(last->columns_size);
	if (next >= mlc_entry_end(entry))
		return NULL;
	return (MlcTuplesRelation *) next;
}

TupleTableSlot *
mlc_tuples_next(const MlcTuples *rows, int *offset, TupleTableSlot *slot)
{
	TupleDesc	desc = slot->tts_tupleDescriptor;
	const char *base = (const char *) rows;
	Size		at = rows->first_row + *offset;
	const uint8 *nulls = (const uint8 *) base + at;

	Assert((uintptr_t) base == MAXALIGN(base));
	if (at >= (Size) rows->end_of_rows)
		return NULL;
	at += NULLS_SIZE(desc);
	ExecClearTuple(slot);
	for (int i = 0; i < desc->natts; i++)
	{
		Form_pg_attribute column = TupleDescAttr(desc, i);

		slot->tts_isnull[i] = (nulls[i / BITS_PER_BYTE] >> (i % BITS_PER_BYTE)) & 1;
		if (slot->tts_isnull[i])
			slot->tts_values[i] = (Datum) 0;
		else if (column->attbyval)
		{
			Datum		word;

			memcpy(&word, base + at, column->attlen);
			slot->tts_values[i] = fetch_att(&word, true, column->attlen);
			at += column->attlen;
		}
		else
		{
			at = att_align_pointer(at, column->attalign, column->attlen, base + at);
			slot->tts_values[i] = PointerGetDatum(base + at);
			at = att_addlength_pointer(at, column->attlen, base + at);
		}
	}
	Assert(at <= (Size) rows->end_of_rows);
	*offset = (int) at - rows->first_row;
	return ExecStoreVirtualTuple(slot);
}
