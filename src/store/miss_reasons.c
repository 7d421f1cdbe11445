/*-------------------------------------------------------------------------
 *
 * store/miss_reasons.c
 *	  Says why an entry was of no use.
 *
 * A stamp does not say who wrote it.  So we blame the tag that was written
 * last, and find its table by the tag's group.  Tables can share a group,
 * which makes the answer a good guess.
 *
 * Must not: decide whether an entry is served.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "invalidate/stamps.h"
#include "miscadmin.h"
#include "rule/watched.h"
#include "store/miss_reasons.h"
#include "utils/lsyscache.h"

/* Returns the tag with the latest stamp, or 0 if there are no tags. */
static uint64
last_written_tag(const MlcReadTag *tags, int ntags)
{
	uint64		blamed = 0;
	MlcTick		last = 0;

	for (const MlcReadTag *tag = tags; tag < tags + ntags; tag++)
	{
		MlcTick		tick = mlc_stamps_read(tag->name, tag->columns);

		if (tick >= last)
			blamed = tag->name;
		last = Max(last, tick);
	}
	return blamed;
}

/* Says what has written the tag.  Sets *wrote_rows if that was no DDL. */
static const char *
describe_write(uint64 blamed, List *relations, bool *wrote_rows)
{
	ListCell   *lc;

	if (blamed == MLC_TAG_DATABASE(MyDatabaseId))
		return "a change that concerns the whole database";
	if (blamed == MLC_TAG_SERVER)
		return "a change of roles";
	foreach(lc, relations)
	{
		uint64		relation = mlc_watched_relation(lfirst_oid(lc));
		const char *table;

		if (mlc_stamps_group(relation) != mlc_stamps_group(blamed))
			continue;
		table = get_rel_name(lfirst_oid(lc));
		if (table == NULL)
			continue;
		if (blamed == relation || blamed == mlc_readtag_altered(MyDatabaseId, lfirst_oid(lc)))
			return psprintf("DDL on \"%s\"", table);
		*wrote_rows = true;
		return psprintf("writes to \"%s\"", table);
	}
	return "DDL on an object that it uses";
}

const MlcReason *
mlc_reasons_of_entry(MlcEntryState state, const MlcReadTag *tags, int ntags, List *relations)
{
	static const MlcReasonCode without_writer[] = {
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
	if (without_writer[state] != MLC_WHY_NONE)
		return mlc_reason(without_writer[state]);
	Assert(state == MLC_ENTRY_STALE || state == MLC_ENTRY_BUSY);
	writer = describe_write(last_written_tag(tags, ntags), relations, &wrote_rows);
	if (state != MLC_ENTRY_STALE)
		return mlc_reason(MLC_WHY_COMMITTING, writer);
	if (wrote_rows)
		return mlc_reason(MLC_WHY_OUTDATED_BY_WRITES, writer);
	return mlc_reason(MLC_WHY_OUTDATED_BY_DDL, writer);
}
