/*-------------------------------------------------------------------------
 *
 * queries/watch/watch_rows.h
 *	  How the changed rows of watched tables reach queries/watch/tags.c.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_QUERIES_WATCH_WATCH_ROWS_H
#define MLC_QUERIES_WATCH_WATCH_ROWS_H

#include "postgres.h"

#include "nodes/execnodes.h"

/* Has the rows of a statement's target named at once, if it is watched. */
extern void mlc_watch_rows_at_once(ResultRelInfo *target, EState *estate);

/* Before COPY: limits the events that it queues. */
extern void mlc_watch_rows_before_copy(const CopyStmt *copy);

#endif							/* MLC_QUERIES_WATCH_WATCH_ROWS_H */
