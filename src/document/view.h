/*-------------------------------------------------------------------------
 *
 * document/view.h
 *	  The view in which the query of a document is kept.
 *
 * The view has the query with its names resolved (see ddl/rebind.c), and no rows.
 * It is the relation of the document's rule, with a column for each parameter.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DOCUMENT_VIEW_H
#define MLC_DOCUMENT_VIEW_H

#include "postgres.h"

#include "model/key.h"
#include "nodes/parsenodes.h"

/* A user's query, checked and ready to become a view. */
typedef struct MlcDraft
{
	const char *key;
	MlcTemplate *template;
	const char *text;
	Query	   *query;			/* analyzed; $n is the key's n-th parameter */
	Oid		   *types;			/* of the parameters */
} MlcDraft;

/* Parses both with the caller's search_path; raises 42xxx for bad input. */
extern MlcDraft *mlc_view_draft(const char *key, const char *text, bool verbatim);

/* The name of a parameter's type: "bpchar", since "character" would mean a length of 1. */
extern char *mlc_view_type_name(Oid type);

/* The text of its view; and the view, created in the caller's current schema. */
extern char *mlc_view_select(const MlcDraft *draft, const char *shape);
extern Oid	mlc_view_create(const MlcDraft *draft, const char *shape);

/* The query that makes the document, with $n for the parameters. */
extern Query *mlc_view_query(Oid view);

/* Can its parameters decide which rows it reads?  Those of a prefix cannot. */
extern bool mlc_view_selects_by_key(Oid view);

/*
 * The nondeterministic collation under which the query compares $parameter, or InvalidOid.
 * It keeps no lock.
 */
extern Oid	mlc_view_loose_collation(Oid view, int parameter);

/* A copy of any view's query, with its relations locked. */
extern Query *mlc_view_definition(Oid view);

/* Is it the row of NULLs that a dump has until it can define the view? */
extern bool mlc_view_is_stand_in(Query *query);

/* The width (rule/equal.h) of an expression. */
extern int	mlc_view_width(Node *expression);

/* A value that a query or expression equates with $parameter.  NULL unless all such are spelled alike. */
extern Node *mlc_view_speller(Node *node, int parameter);

/* Parses the key alone, and takes all that is in braces for parameters. */
extern MlcTemplate *mlc_view_parse_key(const char *key, bool verbatim);

#endif							/* MLC_DOCUMENT_VIEW_H */
