/*-------------------------------------------------------------------------
 *
 * rule/uses.h
 *	  What a query uses, through all its views and functions.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_RULE_USES_H
#define MLC_RULE_USES_H

#include "postgres.h"

#include "rule/rule.h"

/* What a result may depend on besides rows and formats; a bit mask. */
#define MLC_SEES_ROLE 0x01		/* current_user */
#define MLC_SEES_LOGIN 0x02		/* session_user */
#define MLC_SEES_RIGHTS 0x04	/* has_table_privilege() and the like */
#define MLC_SEES_SETTING 0x08	/* a setting that is not listed below */
#define MLC_SEES_SESSION 0x10	/* its address, its sequences */
#define MLC_SEES_TEMPORARY 0x20 /* a temporary table */
#define MLC_SEES_UNKNOWN 0x40	/* dynamic SQL, or another language */
#define MLC_SEES_ANY_TABLE 0x80 /* tables that cannot be told, as the caller */

/* One way in which a relation, a function or a domain is used. */
typedef struct MlcUse
{
	Oid			class;			/* the catalog of the object */
	Oid			object;
	Oid			schema;			/* if using it takes USAGE there */
	Oid			owner;
	Oid			role;			/* whose rights count; InvalidOid: the
								 * caller's */
	bool		needs_right;	/* SELECT or EXECUTE */
	bool		is_code;		/* its owner decides what the caller runs */
	bool		in_text;		/* named in a body that is a string */
	Bitmapset  *columns;		/* as the parser notes them */
} MlcUse;

typedef struct MlcUses
{
	List	   *all;			/* MlcUse */
	int			sees;			/* MLC_SEES_... */
	List	   *settings;		/* names of custom ones that it reads */
	uint64		digest;			/* of the definitions of all of them */
} MlcUses;

/*
 * What an analyzed query uses, in the current context.  Names in function bodies
 * are looked up in the search path given.  Runs no code of users and locks no
 * relation; what is dropped meanwhile is left out.
 */
extern MlcUses *mlc_uses_of_query(Node *query, const char *path);

/* The same for the loader of a rule, or the query of a document. */
extern MlcUses *mlc_uses_of_rule(const MlcRule *rule);

/* The GRANT without which the caller's query would fail, or NULL. */
extern char *mlc_use_missing_grant(const MlcUse *use, Oid caller);

/* Would row security hide rows from the caller's query? */
extern bool mlc_use_has_row_security(const MlcUse *use, Oid caller);

/* A use of every column of a table by the caller. */
extern MlcUse *mlc_use_of_table(Oid relid);

#endif							/* MLC_RULE_USES_H */
