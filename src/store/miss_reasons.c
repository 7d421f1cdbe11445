/*-------------------------------------------------------------------------
 *
 * store/miss_reasons.c
 *	  Says why an entry was of no use.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "invalidate/stamps.h"
#include "miscadmin.h"
#include "rule/watched.h"
#include "store/miss_reasons.h"
#include "utils/lsyscache.h"

/* The name of the tag that was written last. */
static uint64
last_written(const MlcReadTag *tags, int ntags)
{
	uint64		name = 0;
	MlcTick		last = 0;

	for (const MlcReadTag *tag = tags; tag < tags + ntags; tag++)
	{
		MlcTick		tick = mlc_stamps_read(tag->name, tag->columns);

		if (tick >= last)
			name = tag->name;
		last = Max(last, tick);
	}
	return name;
}

/* What has written a tag of this name.  Sets *wrote_rows if that was no DDL. */
static const char *
writer_of(uint64 name, List *relations, bool *wrote_rows)
{
	ListCell   *lc;

	if (name == MLC_NAME_DATABASE(MyDatabaseId))
		return "a change that concerns the whole database";
	if (name == MLC_NAME_SERVER)
		return "a change of roles";
	foreach(lc, relations)
	{
		uint64		relation = mlc_watched_relation(lfirst_oid(lc));
		const char *table = mlc_stamps_group(relation) == mlc_stamps_group(name) ? get_rel_name(lfirst_oid(lc)) : NULL;

		if (table == NULL)
			continue;
		if (name == relation || name == mlc_readtag_altered(MyDatabaseId, lfirst_oid(lc)))
			return psprintf("DDL on \"%s\"", table);
		*wrote_rows = true;
		return psprintf("writes to \"%s\"", table);
	}
	return "DDL on an object that it uses";
}

const MlcReason *
mlc_reasons_of_entry(MlcEntryState state, const MlcReadTag *tags, int ntags, List *relations)
{
	static const MlcReasonCode plain[] = {
		[MLC_ENTRY_ABSENT] = MLC_WHY_EVICTED,
		[MLC_ENTRY_EXPIRED] = MLC_WHY_OUTDATED_BY_CLOCK,
		[MLC_ENTRY_LOCKED] = MLC_WHY_TABLE_LOCKED,
		[MLC_ENTRY_BEHIND] = MLC_WHY_CATCHING_UP,
		[MLC_ENTRY_OWN_WRITES] = MLC_WHY_OWN_WRITES,
		[MLC_ENTRY_OLD_SNAPSHOT] = MLC_WHY_OLD_SNAPSHOT,
		[MLC_ENTRY_TEMPORARY] = MLC_WHY_TEMPORARY_SCHEMA
	};
	const char *writer;
	bool		wrote_rows = false;

	Assert(state != MLC_ENTRY_GOOD);
	if (plain[state] != MLC_WHY_NONE)
		return mlc_reason(plain[state]);
	writer = writer_of(last_written(tags, ntags), relations, &wrote_rows);
	if (state != MLC_ENTRY_STALE)
		return mlc_reason(MLC_WHY_COMMITTING, writer);
	return mlc_reason(wrote_rows ? MLC_WHY_OUTDATED_BY_WRITES : MLC_WHY_OUTDATED_BY_DDL, writer);
}
