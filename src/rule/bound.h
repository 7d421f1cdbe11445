/*-------------------------------------------------------------------------
 *
 * rule/bound.h
 *	  The loader and the filter of a rule, with their names resolved.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_RULE_BOUND_H
#define MLC_RULE_BOUND_H

#include "postgres.h"

#include "nodes/parsenodes.h"
#include "parser/parse_node.h"
#include "rule/rule.h"

typedef enum MlcBoundKind
{
	MLC_BOUND_LOADER,
	MLC_BOUND_FILTER
} MlcBoundKind;

/* Which loader or filter a holder function stands for. */
typedef struct MlcHolder
{
	int32		rule;
	Oid			relid;
	MlcBoundKind kind;
} MlcHolder;

/* What mlc_bound_parser_setup() needs. */
typedef struct MlcBoundSource
{
	MlcHolder	holder;
	const char *text;
	int			nargs;
	Oid			types[MLC_KEY_MAX_COLUMNS];
	Query	   *(*read) (Oid relid);	/* if set, stands in for a holder */
	bool		is_detached;	/* out: the rule has gone, and $0 is false */
} MlcBoundSource;

/* The text that attach() was given, or NULL. */
static inline const char *
mlc_bound_text(const MlcRule *rule, MlcBoundKind kind)
{
	return kind == MLC_BOUND_LOADER ? rule->loader : rule->filter;
}

static inline const char *
mlc_bound_kind_name(MlcBoundKind kind)
{
	return kind == MLC_BOUND_LOADER ? "loader" : "filter";
}

/* Describes a loader or filter, in the current context and apart from rule. */
extern MlcBoundSource *mlc_bound_source(const MlcRule *rule, MlcBoundKind kind);

/* The name of a holder in the schema mlcache. */
extern char *mlc_bound_name(int32 rule, MlcBoundKind kind);

/* The holder, or InvalidOid if the rule has none of this kind. */
extern Oid	mlc_bound_function(const MlcRule *rule, MlcBoundKind kind);

/* Is the function a holder?  Its rule need not exist. */
extern bool mlc_bound_identify(Oid function, MlcHolder *holder);

/* The rule whose loader or filter the function holds, or NULL. */
extern MlcRule *mlc_bound_rule(Oid function, MlcBoundKind *kind);

/*
 * Resolves the names in source->text as the owner of the table, and raises what
 * the parser raises.  A filter becomes "SELECT (filter) IS TRUE FROM table".
 */
extern Query *mlc_bound_parse(const MlcBoundSource *source);

/* A bound query as text with qualified names, and the way back. */
extern char *mlc_bound_deparse(const MlcRule *rule, Query *query);
extern Query *mlc_bound_reparse(const MlcBoundSource *source, const char *text);

/*
 * The query, analyzed but not rewritten, in the current context.  The relations
 * that a loader names are locked.  ERROR 42704 if the rule is gone.  Not for
 * historic snapshots.
 */
extern Query *mlc_bound_query(const MlcRule *rule, MlcBoundKind kind);

/* The loader in the same way, but without locks once it is bound, and NULL if the rule is gone. */
extern Query *mlc_bound_peek(const MlcRule *rule);

/* The filter as an expression over the rule's table as relation 1. */
extern Node *mlc_bound_filter(const MlcRule *rule);

/* Does the filter's holder have only a NULL, since the filter does not fit its table? */
extern bool mlc_bound_is_suspended(const MlcRule *rule);

/*
 * For SPI_prepare_params(), with a source that lives as long as the plan.  $1,
 * $2, ... are the columns of the template.  $0 is the filter, applied to the
 * first table of FROM, or the first column of the loader, which then joins FROM.
 */
extern void mlc_bound_parser_setup(ParseState *pstate, void *source);

/*
 * Functions and types change without a lock, and other sessions hear of it only
 * after the commit has become visible.  So the changing transaction closes the
 * rule's gate until it ends, and whoever loads passes the gate first.
 */
extern void mlc_bound_close_gate(const MlcRule *rule);
extern void mlc_bound_pass_gate(const MlcRule *rule);

/* In an error context callback: makes the error point into this text, and not into the call that had it. */
extern void mlc_bound_point_into(void *text);

#endif							/* MLC_RULE_BOUND_H */
