/*-------------------------------------------------------------------------
 *
 * queries/resultcache/incremental/advice.c
 *	  What the stamps tell of the writes that have outdated a result.
 *
 * Must not: decide whether a result is right.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xlog.h"
#include "base/list.h"
#include "queries/resultcache/incremental/advice.h"
#include "queries/resultcache/incremental/delta.h"
#include "queries/resultcache/incremental/sources.h"
#include "queries/resultcache/invalidate/wal_rows.h"
#include "queries/resultcache/store/tuples.h"
#include "queries/shared/watched.h"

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

bool
mlc_advice_can_follow(const MlcSplit *split, MlcTick since)
{
	foreach_ptr(MlcPart, part, split->parts)
	{
		if (!can_follow(part, since))
			return false;
	}
	return true;
}

/* The latest of what "written" says of each of the entry's tables, given its tag. */
static MlcTick
latest_of_tables(const MlcEntry *entry, MlcTick (*written) (uint64))
{
	MlcTuplesRelation *relation = mlc_tuples_next_relation(entry, NULL);
	MlcTick		last = 0;

	for (; relation != NULL; relation = mlc_tuples_next_relation(entry, relation))
	{
		MlcTick		tick;

		/* This leaves out partitions, which share the tags of their parent. */
		if (!relation->checked)
			continue;
		tick = written(mlc_watched_relation(relation->relid));
		last = Max(last, tick);
	}
	return last;
}

static MlcTick
last_seen_row(uint64 table)
{
	const MlcReadTag tags[] = {
		{mlc_readtag_rows(table), MLC_COLUMNS_ALL},
		{mlc_readtag_logged(table), MLC_COLUMNS_ALL}
	};

	return mlc_stamps_last(tags, lengthof(tags));
}

/* Updates of columns that nobody reads go unseen too, and do not count. */
static MlcTick
last_unseen_row(uint64 table)
{
	const MlcReadTag tags[] = {
		{mlc_readtag_unseen(table), MLC_COLUMNS_ROWS},
		{mlc_readtag_unseen_in(table, InvalidOid), MLC_COLUMNS_ROWS}
	};

	return mlc_stamps_last(tags, lengthof(tags));
}

MlcTick
mlc_advice_last_write(const MlcEntry *entry)
{
	return latest_of_tables(entry, last_seen_row);
}

MlcReasonCode
mlc_advice_for_rows(const MlcEntry *entry)
{
	if (RecoveryInProgress() && mlc_advice_last_write(entry) > entry->tick &&
		latest_of_tables(entry, mlc_wal_rows_last_sent) <= entry->tick)
		return MLC_WHY_OUTDATED_ON_STANDBY;
	if (latest_of_tables(entry, last_unseen_row) > entry->tick)
		return MLC_WHY_OUTDATED_UNWATCHED;
	return MLC_WHY_NONE;
}
