/*-------------------------------------------------------------------------
 *
 * document/source.h
 *	  The sources of a document: its ways back, written as rules and SQL.
 *
 * Each source becomes a row of mlcache.rule, so changes are captured as for any
 * rule.  What the source's key is depends on its reach:
 *
 * column	the document's own key, with the table's columns as parameters
 * query	"#", then the columns that the way back starts from
 * part		the same, where that gives only some parameters, and names them
 * read set	"#reads"; its changes are found by the table's watch instead
 * all		"#" alone
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DOCUMENT_SOURCE_H
#define MLC_DOCUMENT_SOURCE_H

#include "postgres.h"

#include "document/tree.h"
#include "model/key.h"

typedef struct MlcSource
{
	Oid			relid;
	const char *reach;
	const char *detail;			/* the columns, the way back, or the reason */
	const char *obstacle;		/* why a parameter is not given, if known */
	char	   *key;
	char	   *filter;			/* NULL: every row counts */
	Bitmapset  *columns;		/* as in MlcItem */
	int			depth;			/* how many tables the way back reads */

	/*
	 * The parameters that its own rows give, and a query for them under their
	 * names.
	 */
	Bitmapset  *given;
	const char *given_query;

	/* It searches the i-th of these tables by the i-th of these columns. */
	List	   *searched_tables;
	List	   *searched_columns;
} MlcSource;

/* Pins how SQL is written and read, until the current GUC nest level ends. */
extern void mlc_source_pin_names(void);

/* The MlcSources of a tree that has been read whole.  recorded: read sets may be used. */
extern List *mlc_source_all(MlcTree *tree, const MlcTemplate *template, bool recorded);

#endif							/* MLC_DOCUMENT_SOURCE_H */
