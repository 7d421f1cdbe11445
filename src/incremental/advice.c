/*-------------------------------------------------------------------------
 *
 * incremental/advice.c
 *	  Whether to offer mlcache.result_incremental as a cure.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "analysis/sandbox.h"
#include "base/list.h"
#include "incremental/advice.h"
#include "incremental/delta.h"
#include "incremental/sources.h"
#include "incremental/split.h"

typedef struct AdviceSearch
{
	Query	   *query;
	MlcTick		loaded_at;
	bool		would_help;
} AdviceSearch;

/* Could a delta follow the writes to a part's tables since this tick? */
static bool
can_follow(const MlcPart *part, MlcTick since)
{
	int			written = 0;

	foreach_ptr(MlcSource, source, part->sources)
	{
		MlcReadTag	logged = {mlc_readtag_logged(source->relation), source->masks.read};
		MlcReadTag	gaps[MLC_GAP_TAGS];

		/* The last tag is of rows that writers would log if they were asked. */
		mlc_sources_gap_tags(source, gaps);
		if (mlc_stamps_last(gaps, MLC_GAP_TAGS - 1) > since)
			return false;
		if (mlc_stamps_last(gaps, MLC_GAP_TAGS) <= since && mlc_stamps_last(&logged, 1) <= since)
			continue;
		written++;
		if (!source->is_linear || part->partials == NIL || written > MLC_DELTA_MAX_WRITTEN)
			return false;
	}
	return true;
}

static void
search_advice(void *arg)
{
	AdviceSearch *search = arg;
	MlcSplit   *split = mlc_split(search->query, MLC_STRATEGY_INNERMOST);

	/* Only a plan could tell whether the tables of a final query are cheap. */
	if (!split->is_closed)
		return;
	foreach_ptr(MlcPart, part, split->parts)
	{
		if (!can_follow(part, search->loaded_at))
			return;
	}
	search->would_help = split->parts != NIL;
}

bool
mlc_advice_would_help(Query *query, const MlcEntry *entry)
{
	AdviceSearch search = {query, entry->tick, false};

	/* A function may read tables. */
	if (entry->open_ended)
		return false;
	return mlc_sandbox_try(search_advice, &search) == 0 && search.would_help;
}
