/*-------------------------------------------------------------------------
 *
 * queries/resultcache/incremental/sources.h
 *	  Finds the tables of a part, the columns that it needs, and the parts inside it.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_INCREMENTAL_SOURCES_H
#define MLC_INCREMENTAL_SOURCES_H

#include "postgres.h"

#include "model/readtag.h"
#include "queries/resultcache/incremental/part.h"

/*
 * Fills the sources of a part with partial aggregates.  Returns a list of that
 * part and those inside it, or NIL if it reads other partial aggregates.
 */
extern List *mlc_sources_of_aggregate(MlcPart *part);

/* Returns the parts that must keep their rows for a normalized query to keep its result. */
extern List *mlc_sources_of_list(Query *query);

/* Can logged rows stand for at least one of the part's tables? */
extern bool mlc_sources_any_linear(const MlcPart *part);

#define MLC_GAP_TAGS 4

/*
 * Fills in the tags that a commit stamps if it changes the source without logging its rows.
 * The first is that of DDL, and the last that of rows which were seen but not asked for.
 */
extern void mlc_sources_gap_tags(const MlcSource *source, MlcReadTag tags[MLC_GAP_TAGS]);

#endif							/* MLC_INCREMENTAL_SOURCES_H */
