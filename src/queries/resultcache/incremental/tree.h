/*-------------------------------------------------------------------------
 *
 * queries/resultcache/incremental/tree.h
 *	  Tests and changes of query trees that leave their meaning as it is.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_INCREMENTAL_TREE_H
#define MLC_INCREMENTAL_TREE_H

#include "postgres.h"

#include "access/tupdesc.h"
#include "base/reason.h"
#include "nodes/parsenodes.h"

/* Returns why no part of a rewritten query can be maintained, or MLC_WHY_NONE. */
extern MlcReasonCode mlc_tree_obstacle(Query *query);

/*
 * Returns a copy in which CTEs are subqueries where possible.  Those that the planner would
 * have materialized keep their "ctename".  The query must have no obstacle.
 */
extern Query *mlc_tree_normalize(Query *query);

/* The expressions of the entry by which PostgreSQL 18 refers to a GROUP BY.  Otherwise NIL. */
extern List *mlc_tree_group_keys(const RangeTblEntry *rte);

/* The indexes in the range table of the leaves of a join tree, or of a tree of set operations. */
extern Bitmapset *mlc_tree_from_items(Node *tree);

/* Does this level give exactly one row for each row of its FROM and WHERE? */
extern bool mlc_tree_is_plain(const Query *query);

/* Is the entry a subquery whose tables count as those of the level itself? */
extern bool mlc_tree_is_merged(const Query *level, const RangeTblEntry *rte);

/* Can the query run without the levels around it? */
extern bool mlc_tree_is_self_contained(Query *query);

/* Does the result depend on nothing but tuplestores and what the key of an entry holds? */
extern bool mlc_tree_reads_only_tuplestores(Query *query);

/* Does the query call a function that could run statements of its own? */
extern bool mlc_tree_calls_user_code(Query *query);

/* Returns a query that shares the level's FROM and WHERE, and selects these expressions. */
extern Query *mlc_tree_select(const Query *level, List *expressions);

/* Returns a range table entry for the tuplestore with this name. */
extern RangeTblEntry *mlc_tree_tuplestore(char *name, TupleDesc desc);

#endif							/* MLC_INCREMENTAL_TREE_H */
