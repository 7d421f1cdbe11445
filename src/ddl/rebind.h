/*-------------------------------------------------------------------------
 *
 * ddl/rebind.h
 *	  Keeps the view of a document equal to its text.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DDL_REBIND_H
#define MLC_DDL_REBIND_H

#include "postgres.h"

#include "rule/rule.h"

/* A document whose view is empty while a statement runs. */
typedef struct MlcViewAside
{
	MlcRule    *rule;
	char	   *query;			/* what the view had, as text */
	List	   *authors;		/* Oids of the owners of all that it used */
	bool		same;			/* its text may stand in for that query */
	List	   *path;			/* the likely search_path of a document of 1.1 */
} MlcViewAside;

/* All of these need a ShareUpdateExclusiveLock on the view, and raise it to change the view. */

/*
 * Gives the view the query of the text, or raises what the parser raises; with
 * same_authors also what mlc_uses_require_authors() does.
 */
extern void mlc_rebind_text(const MlcRule *rule, bool same_authors);

/* Empties the view, so that it depends on nothing.  NULL if it is empty. */
extern MlcViewAside *mlc_rebind_step_aside(MlcRule *rule, bool adds_column);

/*
 * After DDL: gives the view the best query that can be had, and records any drift.
 * aside may be NULL.  True if the view has changed.  May raise what mlc_broad_check() does.
 */
extern bool mlc_rebind(const MlcRule *rule, const MlcViewAside *aside);

/* Warns of the drift that the transaction has caused and left. */
extern void mlc_rebind_xact_event(bool committing);

/* Has the view no query, as in a dump that is yet to define it? */
extern bool mlc_rebind_is_empty(Oid view);

#endif							/* MLC_DDL_REBIND_H */
