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

/* mlcache.result_payoff looks for "None". */
#define REPEAT "None is needed if it repeats: a result is stored the second time."
#define PASSES "None is needed: this passes."
#define CALL_APART "Call the function in a statement of its own, and pass its result as a parameter."
#define ROUND_CLOCK "Use current_date or a rounded now(), or pass the time as a parameter."
#define NO_RAISE "Remove the RAISE, or whatever else sends the message."
#define NO_WORKERS "Declare the function PARALLEL RESTRICTED, or SET max_parallel_workers_per_gather = 0."

/* The first format that fits a reason decides.  A test fails if one of them is no longer given, word for word. */
static const char *const cures[][2] = {
	{"It had not been sent before.", REPEAT},
	{"It had not been sent with this text for these tables.", REPEAT},
	{"It had not been sent with this combination of values.", REPEAT},
	{"It comes with new values of the setting %s.", "Give the setting the same value in all sessions, or read only the part of it that decides the result."},
	{"It comes with new values of the login role.", "Let the sessions log in as one role."},
	{"It comes with new values of %s.", "Each value has its own result, so an id or a search term hits only once it repeats. Round times to the minute, and leave out values that are unique to a request."},
	{"Its result was outdated by writes to %s.", "Select fewer columns, filter by equality on an indexed column, or accept older results with SET mlcache.result_max_age."},
	{"Its result was outdated by the clock.", "Round the time, as with date_trunc('minute', now()), or accept older results with SET mlcache.result_max_age."},
	{"Its result was outdated by %s.", "Keep DDL, TRUNCATE and GRANT out of regular work."},
	{"DDL has changed what it uses since its session's last transaction.", "If this lasts, keep DDL, TRUNCATE and GRANT out of regular work."},
	{"A transaction with %s was being committed.", "If this lasts, look for a forgotten transaction in pg_prepared_xacts."},
	{"Its result was evicted.", "Raise mlcache.l1_size."},
	{"Its result is too large for mlcache.l1_size.", "Select fewer rows or columns, or raise mlcache.l1_size: to 32 times the result, or 256 times one over 1 MB."},
	{"Its transaction has written to what it reads.", "Read before the first write, or after the commit."},
	{"Its transaction's snapshot is older than the last write to what it reads.", "Use READ COMMITTED, or shorter transactions."},
	{"Its transaction is SERIALIZABLE.", "Use READ COMMITTED or REPEATABLE READ."},
	{"mlcache.result_cache is off.", "SET mlcache.result_cache = on."},
	{"Its session has temporary objects, which could change what it reads.", "Send it from a session that has made no temporary objects."},
	{"Its session may remember coordinate systems from before a write to spatial_ref_sys.", "Connect anew."},
	{"Another session holds a lock on a table that it reads.", "Look in pg_locks for the session that holds it."},
	{"mlcache.trusted_libraries lacks \"%s\", the library of %s().", "If its functions depend only on their arguments, add the library to mlcache.trusted_libraries."},
	{"It reads \"%s\", which is left out.", "Call mlcache.cache_results() without that exception. The tables of mlcache itself are never cached."},
	{"It reads the unlogged table \"%s\".", "Make it an ordinary table with ALTER TABLE ... SET LOGGED."},
	{"It reads the temporary relation \"%s\".", "Use an ordinary table, or pass the rows as a parameter."},
	{"It uses a temporary function or type.", "Create it in an ordinary schema."},
	{"It locks rows of \"%s\".", "Leave out FOR UPDATE or FOR SHARE where nothing is written afterwards."},
	{"Its client has not fetched all its rows in one go.", "Fetch all rows at once, or add a LIMIT."},
	{"It returns a pseudo-type, such as an anonymous record.", "Return columns, a named row type or JSON."},
	{"It raises a message.", NO_RAISE},
	{"It raises a notice or a warning.", NO_RAISE},
	{"It calls %s() in parallel workers, whose reads are not seen.", NO_WORKERS},
	{"It makes a date or time of a text in parallel workers, where \"now\" would not be seen.", NO_WORKERS},
	{"It calls %s(), which is declared IMMUTABLE but does more than compute from its arguments.", "Declare the function STABLE."},
	{"It reads the clock through %s().", ROUND_CLOCK},
	{"It reads the clock through a literal such as 'now' or 'today'.", ROUND_CLOCK},
	{"It reads the clock through %s%s.", ROUND_CLOCK},
	{"It reads the clock, and makes a date or time of a text that may be \"now\".", ROUND_CLOCK},
	{"It reads the clock, and calls a function that sets a time zone or a format.", "Pass the time as a parameter."},
	{"It reads no table.", "None is needed: it is as quick as a hit."},
	{"It has loaded a library that has settings.", "Add the library to session_preload_libraries."},
	{"The cache was catching up with the latest commits.", PASSES},
	{"The cache was being switched on or off.", PASSES},
	{"Its client has gone.", PASSES},
	{"It uses a sequence through %s().", CALL_APART},
	{"It calls the volatile function %s().", CALL_APART},
	{"It calls %s(), which a hit would skip.", CALL_APART},
	{"It calls %s(), which reads catalogs, statistics or the session.", CALL_APART},
	{"It calls %s(), a built-in function that mlcache does not know.", CALL_APART},
	{"It calls %s(), a function in C whose reads cannot be followed.", CALL_APART},
	{"It calls %s(), whose language cannot be seen into.", CALL_APART},
};

/* Could the format have given the reason?  A name ends at its quote or parenthesis, and any other %s takes the rest. */
static bool
fits(const char *format, const char *reason)
{
	/* The reason may have been cut short. */
	while (*reason != '\0')
	{
		if (*format == '%')
		{
			format += strlen("%s");
			if (*format != '"' && *format != '(')
				return true;
			if ((reason = strchr(reason, *format)) == NULL)
				return false;
		}
		if (*format++ != *reason++)
			return false;
	}
	return true;
}

const char *
mlc_reasons_cure(const char *reason)
{
	for (int i = 0; i < (int) lengthof(cures); i++)
		if (fits(cures[i][0], reason))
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
