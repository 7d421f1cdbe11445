/*-------------------------------------------------------------------------
 *
 * queries/resultcache/invalidate/column_hints.c
 *	  Which columns of a table entries read, and which they search by.
 *
 * Writers leave out what no hint asks for, and stamp a tag that says so.  So a
 * hint that is late, lost or wrong costs hits or time, and never a wrong
 * result.  test/model/stamps.py checks that.
 *
 * A write that invalidates all entries drops their hint, but otherwise nobody
 * knows when the last has gone.  So a hint ages by the rows that writers
 * follow for it, and loses the columns that no reader has asked for in two
 * generations.
 *
 * Locks: none.  A reader writes only what is missing, and a writer once in
 * many rows.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/area.h"
#include "base/fault.h"
#include "miscadmin.h"
#include "model/readtag.h"
#include "queries/resultcache/invalidate/column_hints.h"

#define SETS 4096
#define WAYS 8
#define ROWS_PER_SAMPLE 1024
#define SAMPLES_PER_GENERATION 128

typedef struct ColumnHint
{
	uint64		tag;			/* 0: free, and so are the ways after it */
	uint64		current;		/* columns noted in this generation */
	uint64		previous;		/* columns noted in the one before */
	uint64		age;			/* sampled rows so far */
} ColumnHint;

static ColumnHint *hints;

void
mlc_hints_init(void)
{
	static const MlcArea area = {
		.name = "mlcache hints",
		.on_demand = sizeof(ColumnHint) * SETS * WAYS,
		.memory = (void **) &hints
	};

	mlc_area_want(&area);
}

static inline uint64
random_bits(uint64 tag)
{
	static uint64 calls = 0;

	return mlc_readtag_mix(tag + (uint64) MyProcPid * PG_UINT32_MAX + ++calls);
}

/* Returns the tag's cell, or else a free cell or a random victim in the tag's set. */
static inline ColumnHint *
cell_for(uint64 tag)
{
	ColumnHint *set = &hints[tag % SETS * WAYS];

	Assert((tag & MLC_READTAG_HINTED) == MLC_READTAG_HINTED);
	for (ColumnHint *hint = set; hint < set + WAYS; hint++)
		if (hint->tag == tag || hint->tag == 0)
			return hint;
	return &set[random_bits(tag) % WAYS];
}

void
mlc_hints_note(uint64 tag, uint64 columns)
{
	const ColumnHint fresh = {.tag = tag,.current = columns};
	ColumnHint *hint = cell_for(tag);

	if (hint->tag != tag)
		*hint = fresh;
	else if ((columns & ~hint->current) != 0)
		hint->current |= columns;
}

uint64
mlc_hints_read(uint64 tag)
{
	const ColumnHint *hint = cell_for(tag);

	if (hint->tag != tag)
		return 0;
	return hint->current | hint->previous;
}

/*
 *  Counts a written row, and returns whether the hint's generation is over.
 * Rows are sampled so that writers seldom dirty the shared cache line.
 */
static inline bool
age_hint(ColumnHint *hint, uint64 tag)
{
	if (random_bits(tag) % ROWS_PER_SAMPLE != 0)
		return false;
	hint->age++;
	return hint->age % SAMPLES_PER_GENERATION == 0;
}

uint64
mlc_hints_use(uint64 tag)
{
	ColumnHint *hint = cell_for(tag);
	bool		generation_is_over;

	if (hint->tag != tag)
		return 0;
	generation_is_over = age_hint(hint, tag);
	if (MLC_FAULT_SKIP("results-hint-life"))
		generation_is_over = true;
	if (generation_is_over)
	{
		hint->previous = hint->current;
		hint->current = 0;
	}
	return hint->current | hint->previous;
}

void
mlc_hints_drop(uint64 tag, uint64 columns)
{
	ColumnHint *hint = cell_for(tag);

	if (hint->tag != tag || ((hint->current | hint->previous) & columns) == 0)
		return;
	hint->current &= ~columns;
	hint->previous &= ~columns;
}
