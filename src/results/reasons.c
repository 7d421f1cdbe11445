/*-------------------------------------------------------------------------
 *
 * results/reasons.c
 *	  Says why an entry was of no use, and what cures each reason for a miss.
 *
 * A reason is a sentence that names objects, and has no value of a row, a parameter or a setting.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "miscadmin.h"
#include "results/reasons.h"
#include "results/stamps.h"
#include "rule/watched.h"
#include "utils/lsyscache.h"

/* The first phrase that a reason contains decides.  mlcache.result_payoff looks for "None". */
static const char *const cures[][2] = {
	{"had not been sent", "None is needed if it repeats: a result is stored the second time."},
	{"new values of the setting", "Give the setting the same value in all sessions, or read only the part of it that decides the result."},
	{"new values of the login", "Let the sessions log in as one role."},
	{"new values of", "Each value has its own result. Round times to the minute, and leave out values that are unique to a request."},
	{"outdated by writes", "Select fewer columns, filter by equality on an indexed column, or accept older results with SET mlcache.result_max_age."},
	{"outdated by the clock", "Round the time, as with date_trunc('minute', now()), or accept older results with SET mlcache.result_max_age."},
	{"outdated by", "Keep DDL, TRUNCATE and GRANT out of regular work."},
	{"was being committed", "If this lasts, look for a forgotten transaction in pg_prepared_xacts."},
	{"was evicted", "Raise mlcache.l1_size."},
	{"too large", "Select fewer rows or columns, or raise mlcache.l1_size."},
	{"transaction has written", "Read before the first write, or after the commit."},
	{"snapshot is older", "Use READ COMMITTED, or shorter transactions."},
	{"SERIALIZABLE", "Use READ COMMITTED or REPEATABLE READ."},
	{"result_cache is off", "SET mlcache.result_cache = on."},
	{"temporary", "Send it from a session that has made no temporary objects."},
	{"holds a lock", "Look in pg_locks for the session that holds it."},
	{"trusted_libraries lacks", "If its functions depend only on their arguments, add the library to mlcache.trusted_libraries."},
	{"which is left out", "Call mlcache.cache_results() without that exception. The tables of mlcache itself are never cached."},
	{"unlogged table", "Make it an ordinary table with ALTER TABLE ... SET LOGGED."},
	{"locks rows", "Leave out FOR UPDATE or FOR SHARE where nothing is written afterwards."},
	{"in one go", "Fetch all rows at once, or add a LIMIT."},
	{"returns a pseudo-type", "Return columns, a named row type or JSON."},
	{"raises a", "Remove the RAISE, or whatever else sends the message."},
	{"in parallel workers", "Declare the function PARALLEL RESTRICTED, or SET max_parallel_workers_per_gather = 0."},
	{"declared IMMUTABLE", "Declare the function STABLE."},
	{"reads the clock", "Use current_date or a rounded now(), or pass the time as a parameter."},
	{"reads no table", "None is needed: it is as quick as a hit."},
	{"has loaded a library", "Add the library to session_preload_libraries."},
	{"catching up", "None is needed: this passes."},
	{"DDL has changed", "If this lasts, keep DDL, TRUNCATE and GRANT out of regular work."},
	{"being switched", "None is needed: this passes."},
	{"client has gone", "None is needed: this passes."},
	{"t calls ", "Call the function in a statement of its own, and pass its result as a parameter."},
};

const char *
mlc_reasons_cure(const char *reason)
{
	for (int i = 0; i < (int) lengthof(cures); i++)
		if (strstr(reason, cures[i][0]) != NULL)
			return cures[i][1];
	return "A hit could not repeat that. Move it into a statement of its own, so that the rest is cached.";
}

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

/* What has written a tag of this name. */
static const char *
writer_of(uint64 name, List *relations)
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

		if (table != NULL)
			return psprintf(name == relation || name == mlc_readtag_altered(MyDatabaseId, lfirst_oid(lc)) ?
							"DDL on \"%s\"" : "writes to \"%s\"", table);
	}
	return "DDL on an object that it uses";
}

const char *
mlc_reasons_of_entry(MlcEntryState state, const MlcReadTag *tags, int ntags, List *relations)
{
	static const char *const plain[] = {
		[MLC_ENTRY_ABSENT] = "Its result was evicted.",
		[MLC_ENTRY_EXPIRED] = "Its result was outdated by the clock.",
		[MLC_ENTRY_LOCKED] = "Another session holds a lock on a table that it reads.",
		[MLC_ENTRY_BEHIND] = "The cache was catching up with the latest commits.",
		[MLC_ENTRY_OWN_WRITES] = "Its transaction has written to what it reads.",
		[MLC_ENTRY_OLD_SNAPSHOT] = "Its transaction's snapshot is older than the last write to what it reads.",
		[MLC_ENTRY_TEMPORARY] = "Its session has temporary objects, which could change what it reads."
	};
	const char *writer;

	Assert(state != MLC_ENTRY_GOOD);
	if (plain[state] != NULL)
		return plain[state];
	writer = writer_of(last_written(tags, ntags), relations);
	return psprintf(state == MLC_ENTRY_STALE ? "Its result was outdated by %s." : "A transaction with %s was being committed.", writer);
}
