/*-------------------------------------------------------------------------
 *
 * queries/watch/tags.h
 *	  The tags that a transaction names, from its trigger to its message in WAL.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_QUERIES_WATCH_TAGS_H
#define MLC_QUERIES_WATCH_TAGS_H

#include "postgres.h"

#include "executor/tuptable.h"
#include "model/readtag.h"
#include "utils/relcache.h"

/* Writes the transaction's tags into WAL. */
extern void mlc_tags_before_commit(void);
extern void mlc_tags_end(void);

/* The commit is to remove all entries that have the relation in a plan.  For DDL. */
extern void mlc_tags_name_relation(Oid root);

/* The same for those that have read system columns, since its rows have moved. */
extern void mlc_tags_name_moved(Oid root);

/* The commit is to remove all entries that carry this name, which is not of a relation.  For DDL. */
extern void mlc_tags_name(uint64 name);

/* Sets MLC_TAGS_... in the transaction's message, which it has even if flags is 0. */
extern void mlc_tags_flag(uint64 flags);

/* Names a row of a watched table.  An insert has no old row, and a delete no new one. */
extern void mlc_tags_name_row(Relation relation, TupleTableSlot *old, TupleTableSlot *new);

/* Is one more row worth naming later?  If not, the whole table has been named. */
extern bool mlc_tags_expect_row(Relation relation);

#endif							/* MLC_QUERIES_WATCH_TAGS_H */
