/*-------------------------------------------------------------------------
 *
 * audit/compare/comparison.c
 *	  Compares an application's values with their rows, in two looks.
 *
 * The first look counts the votes, and notes the keys that differ or have no row.  The second
 * comes when all votes are in and pending deletions have had their time.  It reads those keys
 * again, and classes them.  The notes go to disk beyond work_mem, and hold no values.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "audit/compare/comparison.h"
#include "audit/compare/fields.h"
#include "audit/compare/nested.h"
#include "audit/compare/values.h"
#include "base/fault.h"
#include "base/list.h"
#include "catalog/pg_type.h"
#include "common/hashfn.h"
#include "executor/tuptable.h"
#include "miscadmin.h"
#include "nodes/value.h"
#include "shm/progress.h"
#include "utils/builtins.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"

/* What the first look saw of a key.  It is stored as a bytea. */
typedef struct ValueSuspect
{
	int32		vl_len_;
	uint32		keylen;
	MlcRemote  *remote;
	uint64		value_digest;
	uint64		row_digest;
	char		key[FLEXIBLE_ARRAY_MEMBER];
} ValueSuspect;

void
mlc_comparison_begin(MlcComparison *comparison)
{
	comparison->votes = mlc_vote_begin();
	comparison->nsuspects = 0;
	comparison->suspects = tuplestore_begin_heap(false, false, work_mem);
	comparison->suspect_desc = BuildDescFromLists(list_make1(makeString("suspect")), list_make1_oid(BYTEAOID),
												  list_make1_int(-1), list_make1_oid(InvalidOid));
	comparison->key_context = AllocSetContextCreate(CurrentMemoryContext, "mlcache comparison", ALLOCSET_DEFAULT_SIZES);
}

void
mlc_comparison_end(MlcComparison *comparison)
{
	tuplestore_end(comparison->suspects);
	hash_destroy(comparison->votes);
	MemoryContextDelete(comparison->key_context);
}

/* Given values meet the rows of the caller's statement, and those of Redis the latest commits. */
static void
read_page(MlcComparison *comparison, MlcRemote *remote, MlcCopy *copies, int n)
{
	if (remote)
	{
		mlc_values_read(remote, comparison->columns, copies, n);
		mlc_copy_push_snapshot();
	}
	mlc_rows_load(comparison->rows, copies, n);
	if (remote)
		PopActiveSnapshot();
	if (comparison->review_rows)
		comparison->review_rows(comparison->arg, copies, n);
}

/* Returns NULL for a value that is no JSON, or too large. */
static Jsonb *
value_of(const MlcComparison *comparison, const MlcCopy *copy)
{
	JsonbValue	value;

	if (comparison->given == NULL)
		return copy->entry && copy->entrylen <= MLC_VALUE_MAX_BYTES ? mlc_nested_parse(copy->entry, copy->entrylen) : NULL;
	(void) getKeyJsonValueFromContainer(&comparison->given->root, copy->key, (int) copy->keylen, &value);
	if (value.type == jbvString && value.val.string.len <= MLC_VALUE_MAX_BYTES)
		return mlc_nested_parse(value.val.string.val, value.val.string.len);
	return value.type == jbvBinary && value.val.binary.len <= MLC_VALUE_MAX_BYTES ? JsonbValueToJsonb(&value) : NULL;
}

/* Classes a key as far as that takes no vote. */
static MlcOutcome
judge(const MlcComparison *comparison, const MlcCopy *copy)
{
	MlcOutcome	outcome = {.copy = copy,.class = MLC_VALUE_INCOMPARABLE};
	Jsonb	   *value = copy->row.state == MLC_ROW_FOUND ? value_of(comparison, copy) : NULL;
	Jsonb	   *row = value ? mlc_nested_parse(copy->row.payload, copy->row.len) : NULL;
	MlcRowObject object = {0};
	MlcVerdict	plain = MLC_VERDICT_NOTHING;

	if (copy->type && strcmp(copy->type, "none") == 0)
		outcome.class = MLC_VALUE_CHANGED;
	else if (mlc_row_is_absent(&copy->row))
		outcome.class = MLC_VALUE_ORPHAN;
	if (row == NULL || !JB_ROOT_IS_OBJECT(row))
		return outcome;

	if (comparison->by_vote)
		object = mlc_object_compare(comparison->columns, value, row);
	outcome.matches = object.matches;
	outcome.has_unread = object.has_unread;

	/* The "status" or "version" of an envelope is not the row's. */
	if (!object.is_wrapped)
		plain = mlc_fields_compare(comparison->plain_fields, value, row, &outcome.stale_field);
	if (plain == MLC_VERDICT_FRESH || outcome.matches != NIL)
		outcome.class = MLC_VALUE_FRESH;
	foreach_ptr(MlcFieldMatch, match, outcome.matches)
	{
		if (!match->is_equal)
			outcome.class = MLC_VALUE_DIFFERS;
	}
	if (outcome.stale_field)
		outcome.class = plain == MLC_VERDICT_STALE ? MLC_VALUE_STALE : MLC_VALUE_DIFFERS;
	return outcome;
}

static bool
is_suspect(MlcValueClass class)
{
	return class == MLC_VALUE_STALE || class == MLC_VALUE_DIFFERS || class == MLC_VALUE_ORPHAN;
}

/* A foreign table has no xmin, so the contents count too. */
static uint64
row_digest(const MlcRow *row)
{
	return row->state == MLC_ROW_FOUND ? hash_bytes_extended((const unsigned char *) row->payload, (int) row->len, row->xmin) : 0;
}

static void
note_suspect(MlcComparison *comparison, MlcRemote *remote, const MlcCopy *copy)
{
	ValueSuspect *suspect = palloc0(sizeof(ValueSuspect) + copy->keylen);
	Datum		datum = PointerGetDatum(suspect);
	bool		isnull = false;

	SET_VARSIZE(suspect, sizeof(ValueSuspect) + copy->keylen);
	suspect->keylen = copy->keylen;
	suspect->remote = remote;
	suspect->value_digest = mlc_copy_digest(copy);
	suspect->row_digest = row_digest(&copy->row);
	memcpy(suspect->key, copy->key, copy->keylen);
	tuplestore_putvalues(comparison->suspects, comparison->suspect_desc, &datum, &isnull);
	comparison->nsuspects++;
}

void
mlc_comparison_look(MlcComparison *comparison, MlcRemote *remote, MlcCopy *copies, int n)
{
	MemoryContext old;

	if (n == 0)
		return;
	read_page(comparison, remote, copies, n);
	old = MemoryContextSwitchTo(comparison->key_context);
	for (int i = 0; i < n; i++)
	{
		MlcOutcome	outcome = judge(comparison, &copies[i]);
		bool		has_shift = false;

		foreach_ptr(MlcFieldMatch, match, outcome.matches)
		{
			mlc_vote_cast(comparison->votes, match);
			match->column->was_compared = true;
			has_shift |= match->is_shifted;
		}
		if (is_suspect(outcome.class) || has_shift)
			note_suspect(comparison, remote, &copies[i]);
		else
			comparison->report(comparison->arg, &outcome);
		MemoryContextReset(comparison->key_context);
	}
	MemoryContextSwitchTo(old);
}

static void
settle(MlcComparison *comparison, const ValueSuspect *before, const MlcCopy *copy)
{
	MlcOutcome	outcome = judge(comparison, copy);
	const MlcFieldMatch *proof = mlc_vote_stale_field(comparison->votes, outcome.matches);

	if (mlc_vote_reject_shifts(comparison->votes, outcome.matches) && outcome.class == MLC_VALUE_FRESH)
		outcome.class = MLC_VALUE_DIFFERS;
	if (proof && outcome.class == MLC_VALUE_DIFFERS)
	{
		outcome.class = MLC_VALUE_STALE;
		outcome.stale_field = proof->column->name;
	}

	/*
	 * If either side has changed since, the deletion for that may be on its
	 * way.
	 */
	if (is_suspect(outcome.class) && before->value_digest != mlc_copy_digest(copy))
		outcome.class = MLC_VALUE_CHANGED;
	else if (is_suspect(outcome.class) && before->row_digest != row_digest(&copy->row))
		outcome.class = outcome.class == MLC_VALUE_ORPHAN ? MLC_VALUE_CHANGED : MLC_VALUE_DIFFERS;
	comparison->report(comparison->arg, &outcome);
}

/* The suspects are of one Redis. */
static void
settle_page(MlcComparison *comparison, ValueSuspect **suspects, int n)
{
	MlcCopy    *copies = palloc(sizeof(MlcCopy) * n);
	MemoryContext old;

	for (int i = 0; i < n; i++)
		mlc_copy_key(&copies[i], suspects[i]->key, suspects[i]->keylen);
	read_page(comparison, suspects[0]->remote, copies, n);
	old = MemoryContextSwitchTo(comparison->key_context);
	for (int i = 0; i < n; i++)
	{
		settle(comparison, suspects[i], &copies[i]);
		MemoryContextReset(comparison->key_context);
	}
	MemoryContextSwitchTo(old);
	mlc_progress_add(n);
}

/* Returns a copy in the current context, or NULL after the last. */
static ValueSuspect *
next_suspect(MlcComparison *comparison, TupleTableSlot *slot)
{
	ValueSuspect *suspect = NULL;
	bool		isnull;

	if (tuplestore_gettupleslot(comparison->suspects, true, false, slot))
		suspect = (ValueSuspect *) DatumGetByteaPCopy(slot_getattr(slot, 1, &isnull));
	ExecClearTuple(slot);
	return suspect;
}

void
mlc_comparison_look_again(MlcComparison *comparison)
{
	TupleTableSlot *slot = MakeSingleTupleTableSlot(comparison->suspect_desc, &TTSOpsMinimalTuple);
	MemoryContext context = AllocSetContextCreate(CurrentMemoryContext, "mlcache second look", ALLOCSET_DEFAULT_SIZES);
	MemoryContext old = MemoryContextSwitchTo(context);
	ValueSuspect *page[MLC_COMPARISON_PAGE];
	int			n;

	if (comparison->nsuspects > 0)
		MLC_FAULT("compare-second-look");
	do
	{
		CHECK_FOR_INTERRUPTS();
		for (n = 0; n < MLC_COMPARISON_PAGE && (page[n] = next_suspect(comparison, slot)) != NULL;)
			n++;
		for (int from = 0, to = 0; from < n; from = to)
		{
			while (to < n && page[to]->remote == page[from]->remote)
				to++;
			settle_page(comparison, page + from, to - from);
		}
		MemoryContextReset(context);
	} while (n > 0);
	MemoryContextSwitchTo(old);
	MemoryContextDelete(context);
	ExecDropSingleTupleTableSlot(slot);
}
