/*-------------------------------------------------------------------------
 *
 * invalidate/column_hints.c
 *	  Which columns of a table entries read, and which they search by.
 *
 * Writers leave out what no hint asks for, and stamp a tag that says so.  So a hint that is late,
 * lost or wrong costs hits or time, and never a wrong result.  test/model/stamps.py checks that.
 *
 * A write that outdates all entries drops their hint, but otherwise nobody knows when the last has
 * gone.  So a hint ages by the rows that writers follow for it, and loses the columns that no
 * reader has asked for in two generations.
 *
 * Locks: none.  A reader writes only what is missing, and a writer once in many rows.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/area.h"
#include "base/fault.h"
#include "invalidate/column_hints.h"
#include "miscadmin.h"
#include "model/readtag.h"

#define SETS 4096
#define WAYS 8
#define SAMPLED 1024			/* one row in so many counts */
#define GENERATION 128			/* of those */

typedef struct ColumnHint
{
	uint64		name;			/* 0: free, and so are the ways after it */
	uint64		current;
	uint64		previous;
	uint64		age;
} ColumnHint;

static ColumnHint *hints;

static void
attach(void *memory, bool found, LWLockPadded *locks)
{
	hints = memory;
}

void
mlc_hints_init(void)
{
	static const MlcArea area = {.name = "mlcache hints",.on_demand = sizeof(ColumnHint) * SETS * WAYS,.attach = attach};

	mlc_area_want(&area);
}

static inline uint64
random_bits(uint64 name)
{
	static uint64 calls = 0;

	return mlc_readtag_mix(name + (uint64) MyProcPid * PG_UINT32_MAX + ++calls);
}

/* The name's cell, or else the one that it would take. */
static inline ColumnHint *
cell_for(uint64 name)
{
	ColumnHint *set = &hints[name % SETS * WAYS];

	Assert((name & MLC_READTAG_HINTED) == MLC_READTAG_HINTED);
	for (ColumnHint *hint = set; hint < set + WAYS; hint++)
		if (hint->name == name || hint->name == 0)
			return hint;
	return &set[random_bits(name) % WAYS];
}

void
mlc_hints_note(uint64 name, uint64 columns)
{
	const ColumnHint fresh = {.name = name,.current = columns};
	ColumnHint *hint = cell_for(name);

	if (hint->name != name)
		*hint = fresh;
	else if ((columns & ~hint->current) != 0)
		hint->current |= columns;
}

uint64
mlc_hints_read(uint64 name)
{
	const ColumnHint *hint = cell_for(name);

	return hint->name == name ? hint->current | hint->previous : 0;
}

uint64
mlc_hints_use(uint64 name)
{
	ColumnHint *hint = cell_for(name);

	if (hint->name != name)
		return 0;
	if ((random_bits(name) % SAMPLED == 0 && ++hint->age % GENERATION == 0) || MLC_FAULT_SKIP("results-hint-life"))
	{
		hint->previous = hint->current;
		hint->current = 0;
	}
	return hint->current | hint->previous;
}

void
mlc_hints_drop(uint64 name, uint64 columns)
{
	ColumnHint *hint = cell_for(name);

	if (hint->name != name || ((hint->current | hint->previous) & columns) == 0)
		return;
	hint->current &= ~columns;
	hint->previous &= ~columns;
}
