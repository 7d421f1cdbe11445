/*-------------------------------------------------------------------------
 *
 * queries/watch/watch.h
 *	  Watching tables, so that read sets can follow them.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_QUERIES_WATCH_WATCH_H
#define MLC_QUERIES_WATCH_WATCH_H

#include "postgres.h"

#include "nodes/pg_list.h"

/*
 * Watch, or cease to watch, a table with its descendants, or the tables under a view.
 * Returns how many changed; a partitioned table counts once.
 * ERROR if the named relation is another role's, or cannot be watched.  Such tables
 * among the others are passed over with a notice.
 */
extern int	mlc_watch_relation(Oid relid, bool on);

/* The same for a schema in two steps.  The first returns the OIDs of the tables to change. */
extern List *mlc_watch_choose(Oid schema, bool on);

/* Locks them together, as ddl/locks.h says, and changes them.  -1: it would have to wait. */
extern int	mlc_watch_change(List *relids, bool on, bool wait);

/* Watches a table for as long as a document needs its read set.  Its writers are held off. */
extern void mlc_watch_fit(Oid relid);

/* Drops the triggers that a table and its partitions did not get from a parent; how many. */
extern int	mlc_watch_drop_own(Oid relid);

/*
 * Makes the table's trigger fire ALWAYS if it fires on the origin, or with "disabled"
 * in any other case too.  On a foreign partition it ceases to fire for rows.
 * The caller has locked the table.  False: nothing changed.
 */
extern bool mlc_watch_fire_always(Oid relid, bool disabled);

#endif							/* MLC_QUERIES_WATCH_WATCH_H */
