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

#include "catalog/pg_proc.h"
#include "nodes/params.h"
#include "rule/opaque.h"
#include "rule/rule.h"

/* MlcUses.clock for a string that names a time. */
#define MLC_CLOCK_LITERAL "a literal such as 'now' or 'today'"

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
	List	   *locale;			/* constant names of the locale settings that
								 * built-in functions read for it */
	List	   *naming;			/* as in MlcTypeParts, of all its values */
	List	   *row_types;		/* Oids of relations that it uses as types */
	bool		acts;			/* it takes an advisory lock, or notifies */
	bool		has_effect;		/* that, or it writes, or runs a command such
								 * as SET */
	bool		is_dynamic;		/* it runs SQL that cannot be seen beforehand */
	uint64		digest;			/* of the definitions of all of them */

	/* for keys and for advice; a load is judged by what it runs */
	bool		has_body;		/* it calls a function that has one */
	bool		has_string_body;	/* such a body is a string */
	List	   *scope;			/* names of all settings that it reads; ""
								 * stands for one whose name is computed */
	bool		misdeclared;	/* it calls an IMMUTABLE function that is not */
	bool		fetches;		/* a body has FETCH or MOVE */
	bool		zone;			/* it computes in the session's time zone; in
								 * a string body, only keywords count */
	bool		has_instant;	/* it has a timestamptz literal */
	const char *clock;			/* how it reads the clock, or NULL */
	bool		is_volatile;	/* it calls a function without a body whose
								 * result changes by itself, such as random() */
	bool		parses_time;	/* it may make a date or time of an unknown
								 * text, which may be "now" */
	const MlcReason *obstacle;	/* what it does that no recording can follow,
								 * or NULL */
} MlcUses;

/*
 * What an analyzed query uses, in the current context.  Names in function bodies
 * are looked up in the search path given.  Runs no code of users and locks no
 * relation; what is dropped meanwhile is left out.
 */
extern MlcUses *mlc_uses_of_query(Node *query, const char *path);

/* The same for a call of a function by the current role. */
extern MlcUses *mlc_uses_of_function(Oid function, const char *path);

/*
 * Adds the Oids of the relations that a function's bodies name to the list.  Returns true
 * if its result depends on nothing but these and the clock.
 */
extern bool mlc_uses_tell_reads(Oid function, List **relids);

/* Adds the Oids of the relations among the uses to the list, each once. */
extern List *mlc_uses_add_relations(List *relids, const MlcUses *uses);

/* Adds what one node of an expression sees by itself, without its operands and calls. */
extern void mlc_uses_add_node(MlcUses *uses, Node *node);

/* Why a call of this kind may not be cached, or MLC_WHY_NONE.  It takes the function's name. */
extern MlcReasonCode mlc_uses_obstacle(MlcOpaque kind);

/* Does this built-in function give a time without a date the offset that its zone has today? */
extern bool mlc_uses_needs_today(Form_pg_proc form);

/* What the loader of a rule uses, or the query of a document. */
extern MlcUses *mlc_uses_of_rule(const MlcRule *rule);

/* The Oids of the roles that own what the rule uses, or the tables of its sources. */
extern List *mlc_uses_authors(const MlcRule *rule);

/*
 * After names have been resolved anew: raises 42501 if the rule uses an object of a
 * role that is not among these authors, and lacks the rights of the rule's owner.
 */
extern void mlc_uses_require_authors(const MlcRule *rule, List *authors);

/* The GRANT without which the caller's query would fail, or NULL. */
extern char *mlc_use_missing_grant(const MlcUse *use, Oid caller);

/* Would row security hide rows from the caller's query? */
extern bool mlc_use_has_row_security(const MlcUse *use, Oid caller);

/* A use of every column of a table by the caller. */
extern MlcUse *mlc_use_of_table(Oid relid);

#endif							/* MLC_RULE_USES_H */
