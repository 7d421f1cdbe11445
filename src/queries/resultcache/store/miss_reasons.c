/*-------------------------------------------------------------------------
 *
 * queries/resultcache/store/miss_reasons.c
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

#include "miscadmin.h"
#include "queries/resultcache/invalidate/stamps.h"
#include "queries/resultcache/store/miss_reasons.h"
#include "queries/shared/watched.h"
#include "utils/lsyscache.h"
#include "utils/rls.h"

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
	if (mlc_stamps_group(blamed) == mlc_stamps_group(MLC_TAG_SERVER))
		return "a change of roles";
	return "DDL on an object that it uses";
}

static bool
has_row_security(List *relations)
{
	ListCell   *lc;

	foreach(lc, relations)
	{
		if (check_enable_rls(lfirst_oid(lc), InvalidOid, true) != RLS_NONE)
			return true;
	}
	return false;
}

const MlcReason *
mlc_reasons_of_entry(MlcEntryState state, const MlcReadTag *tags, int ntags, List *relations,
					 MlcAgeEffect age)
{
	static const MlcReasonCode after_writes[] = {
		[MLC_AGE_HELPS] = MLC_WHY_OUTDATED_BY_WRITES,
		[MLC_AGE_TOO_SHORT] = MLC_WHY_OUTDATED_PAST_AGE,
		[MLC_AGE_SNAPSHOT] = MLC_WHY_OUTDATED_IN_SNAPSHOT,
		[MLC_AGE_WRITER] = MLC_WHY_OUTDATED_IN_WRITER,
		[MLC_AGE_OWN_COMMIT] = MLC_WHY_OUTDATED_BY_SESSION,
		[MLC_AGE_POLICY] = MLC_WHY_OUTDATED_FOR_POLICY,
		[MLC_AGE_UNKNOWN_POLICY] = MLC_WHY_OUTDATED_UNDER_POLICY
	};
	static const MlcReasonCode without_writer[] = {
		[MLC_ENTRY_EXPIRED] = MLC_WHY_OUTDATED_BY_CLOCK,
		[MLC_ENTRY_LOCKED] = MLC_WHY_TABLE_LOCKED,
		[MLC_ENTRY_BEHIND] = MLC_WHY_CATCHING_UP,
		[MLC_ENTRY_OWN_WRITES] = MLC_WHY_OWN_WRITES,
		[MLC_ENTRY_OLD_SNAPSHOT] = MLC_WHY_OLD_SNAPSHOT,
		[MLC_ENTRY_TEMPORARY] = MLC_WHY_TEMPORARY_SCHEMA
	};
	const char *writer;
	bool		wrote_rows = false;

	Assert(state != MLC_ENTRY_GOOD && state != MLC_ENTRY_ABSENT);
	if (age == MLC_AGE_UNKNOWN_POLICY && !has_row_security(relations))
		age = MLC_AGE_HELPS;
	if (state == MLC_ENTRY_EXPIRED && age != MLC_AGE_HELPS)
		return mlc_reason(MLC_WHY_OUTDATED_BY_EXACT_CLOCK);
	if (without_writer[state] != MLC_WHY_NONE)
		return mlc_reason(without_writer[state]);
	Assert(state == MLC_ENTRY_STALE || state == MLC_ENTRY_BUSY);
	writer = describe_write(last_written_tag(tags, ntags), relations, &wrote_rows);
	if (state != MLC_ENTRY_STALE)
		return mlc_reason(MLC_WHY_COMMITTING, writer);
	if (wrote_rows)
		return mlc_reason(after_writes[age], writer);
	return mlc_reason(MLC_WHY_OUTDATED_BY_DDL, writer);
}
