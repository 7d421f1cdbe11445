/*-------------------------------------------------------------------------
 *
 * queries/shared/watched.h
 *	  Which tables are watched, and how the values of their columns are named.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_QUERIES_SHARED_WATCHED_H
#define MLC_QUERIES_SHARED_WATCHED_H

#include "postgres.h"

#include "executor/tuptable.h"
#include "fmgr.h"
#include "model/readtag.h"
#include "nodes/primnodes.h"
#include "utils/relcache.h"
#include "utils/reltrigger.h"

/* Makes the names of values of one type in one column.  It may be copied and kept. */
typedef struct MlcHasher
{
	FmgrInfo   *function;		/* NULL: writers do not name this column */
	Oid			collation;
	bool		bytewise;		/* a text whose equal values have equal bytes */
	AttrNumber	attnum;			/* in the root; past all, for an expression */
	uint64		key;			/* the column's bit, or one for the expression */
	uint64		relation;
} MlcHasher;

typedef struct MlcWatchedColumn
{
	uint64		bit;			/* 0: it has been dropped */
	Oid			family;			/* of hash operators */
	bool		indexed;
	bool		has_hasher;		/* a writer has looked for one */
	MlcHasher	hasher;
} MlcWatchedColumn;

typedef struct MlcWatched
{
	Oid			relid;			/* hash key */
	uint64		changes;		/* mlc_inval_changes when it was made */
	Oid			root;			/* of its partitions, or itself */
	uint64		relation;		/* mlc_readtag_relation() of the root */
	bool		permanent;
	bool		watched;		/* every change of its own rows is named */
	bool		detaching;		/* it or a table above it, concurrently */
	MlcWatchedColumn *columns;	/* by its own attnum - 1 */
	bool		is_complete;	/* the fields below are set */
	bool		under_policy;	/* it has row security, or a parent that may
								 * have */
	uint64		indexed;		/* the keys of indexed columns and expressions */
	List	   *expressions;	/* of its indexes, that writers can name */
	MemoryContext memory;		/* of that list, or NULL */
} MlcWatched;

/* A row that a writer names. */
typedef struct MlcWrittenRow
{
	TupleTableSlot *row;
	TupleTableSlot *updated;	/* NULL: it was inserted or deleted */
	uint64		columns;		/* that have changed */
	uint64		keys;			/* to name it by */
	uint64		exact;			/* those of them that are worth fetching a
								 * large value */
} MlcWrittenRow;

/* Past so many rows or names of one table, a transaction names the table instead. */
#define MLC_WATCHED_ROWS 32768
#define MLC_WATCHED_NAMES (16 * MLC_WATCHED_ROWS)

/* Describes any relation.  Good until the next call. */
extern const MlcWatched *mlc_watched(Relation relation);

/* The same with all fields. */
extern const MlcWatched *mlc_watched_all(Relation relation);

/* The names of its values, in the current context.  Takes the keys that it has not named out of write->keys. */
extern uint64 *mlc_watched_names(const MlcWatched *watched, MlcWrittenRow *write, int *count);

/* The name of a locked table that need not be open, or 0 if no entry can read it. */
extern uint64 mlc_watched_relation(Oid relid);

/* The topmost table that it is a partition of, or itself.  Takes no lock. */
extern Oid	mlc_watched_root(Oid relid);

/*
 * For "column operator value" under a collation: sets up the hasher of the value.
 * False if writers do not name the column, or rows that match may hash otherwise.
 */
extern bool mlc_watched_equality(Relation relation, AttrNumber attnum, Oid operator, Oid collation,
								 Oid value_type, MlcHasher *hasher);

/* The hasher of a column's own values.  False if writers do not name it. */
extern bool mlc_watched_hasher(Relation relation, AttrNumber attnum, MlcHasher *hasher);

/* Do writers name an expression of this table? */
extern bool mlc_watched_has_expressions(Relation relation);

/*
 * Like mlc_watched_equality(), for an expression of the rows that pass these quals.  Both refer to
 * relation 1.  Returns its index, which is good until the next call, or NULL.
 */
extern const struct MlcIndexed *mlc_watched_expression(Relation relation, Expr *expr, List *quals, Oid operator,
													   Oid collation, Oid value_type, MlcHasher *hasher);

/* The name that a writer may give instead of the value's own, or 0.  A reader needs both. */
extern uint64 mlc_watched_wildcard(const MlcHasher *hasher, Datum value);

/* The name of all values of all expressions of a relation. */
#define mlc_watched_any_expression(relation) mlc_readtag_value(relation, 0, 1)

/* The name of a value that is not NULL.  May allocate in the current context. */
extern uint64 mlc_watched_name(const MlcHasher *hasher, Datum value);

/* The Oid of mlcache.watch_rows(), or InvalidOid. */
extern Oid	mlc_watched_function(void);

/* Begins a condition that queries/watch/watch_rows.c has given the trigger, and none in the catalogs. */
#define MLC_OWN_CONDITION ' '

/* Its trigger with that function for every change, enabled or not; NULL if it has none. */
extern const Trigger *mlc_watched_trigger(Relation relation);

/* Has any table of this database a trigger with that function? */
extern bool mlc_watched_any(void);

#endif							/* MLC_QUERIES_SHARED_WATCHED_H */
