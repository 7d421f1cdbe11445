/*-------------------------------------------------------------------------
 *
 * queries/recording/plan/execstate.h
 *	  Takes plan nodes and their executor states apart.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_PLAN_EXECSTATE_H
#define MLC_PLAN_EXECSTATE_H

#include "nodes/execnodes.h"

typedef enum MlcNodeKind
{
	MLC_NODE_UNKNOWN,			/* the load must be refused */
	MLC_NODE_TABLE_SCAN,		/* its state is a ScanState with a relation */
	MLC_NODE_JOIN,				/* its state is a JoinState */
	MLC_NODE_OTHER				/* reads no table by itself */
} MlcNodeKind;

/* How a node searches its index.  The lists are NIL if the node has no index. */
typedef struct MlcIndexSearch
{
	List	   *quals;			/* in terms of the scan's rows */
	List	   *key_quals;		/* in terms of the index's columns */
	List	   *distances;		/* the ORDER BY of a nearest-neighbor search */
	ScanDirection direction;	/* NoMovement for a bitmap scan or no index */
} MlcIndexSearch;

/* ---- what the plan says; every function accepts any node ---- */

/* Classifies a plan node.  A CustomScan, or a node new to PostgreSQL, is MLC_NODE_UNKNOWN. */
extern MlcNodeKind mlc_execstate_kind(const Plan *plan);

/* Returns how the node searches its index.  The lists belong to the plan. */
extern MlcIndexSearch mlc_execstate_index_search(const Plan *plan);

/* The index quals that the rows of a bitmap heap scan pass, or NIL. */
extern List *mlc_execstate_bitmap_quals(const Plan *plan);

/* The table's expression for a Var of an index-only scan whose varno is INDEX_VAR. */
extern Expr *mlc_execstate_index_expression(const Plan *plan, const Var *var);

/* ---- what holds once the executor has started ---- */

/* The open index of an index scan of any kind, or NULL. */
extern Relation mlc_execstate_index(const PlanState *node);

/* Does a scan key hold the whole value that the index qual at this position compares with? */
extern bool mlc_execstate_keeps_key(const PlanState *node, int position);

/*
 * The children of an Append or MergeAppend that initial pruning has left, or the child of a
 * SubqueryScan.  NIL for other nodes.  The list is in the current context.
 */
extern List *mlc_execstate_members(const PlanState *node);

/* ---- what this process has computed; false and NULL mean "unknown" ---- */

/* Gets the value of an index qual for which mlc_execstate_keeps_key() is true. */
extern bool mlc_execstate_key(const PlanState *node, int position, Datum *value, bool *isnull);

/* The value of an expression that is the same for all rescans, if the scan has it as a key. */
extern Const *mlc_execstate_find_key(PlanState *scan, Expr *expr);

/*
 * Gets the value of a parameter.  The executor does not show whether a nested loop or a subplan
 * has set its parameters, so use such a value only just after a node that takes it has returned.
 */
extern bool mlc_execstate_param(EState *estate, const Param *param, Datum *value, bool *isnull);

/* Has the node's qual made this call of a function in SQL or PL/pgSQL? */
extern bool mlc_execstate_has_called(const PlanState *node, const Node *call);

/*
 * The row that a Sort or Gather Merge has returned last, or that an index scan has fetched last.
 * The node must be one that runs once and forwards.
 */
extern TupleTableSlot *mlc_execstate_last_row(const PlanState *node);

/* How many workers a Gather or Gather Merge has launched, or -1 for another node. */
extern int	mlc_execstate_workers(const PlanState *node);

/* Is the node a Sort that has read all its input? */
extern bool mlc_execstate_has_sorted(const PlanState *node);

/* Is the node a Limit that may have left out rows of its input? */
extern bool mlc_execstate_has_cut(const PlanState *node);

/* For a node that has just returned a row: is it certain that no other row follows? */
extern bool mlc_execstate_is_exhausted(const PlanState *node);

#endif							/* MLC_PLAN_EXECSTATE_H */
