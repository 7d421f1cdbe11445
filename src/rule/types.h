/*-------------------------------------------------------------------------
 *
 * rule/types.h
 *	  What a type holds in all its parts.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_RULE_TYPES_H
#define MLC_RULE_TYPES_H

#include "postgres.h"

#include "nodes/pg_list.h"

typedef struct MlcTypeParts
{
	bool		time;			/* a date or time, whose input knows "now" */
	bool		temporary;		/* a type of this session alone */

	/* lists of Oids */
	List	   *naming;			/* types that print names from the catalogs,
								 * as regclass does */
	List	   *catalogs;		/* whose names it prints, also of text search */
	List	   *relations;		/* those whose row types it has */
	List	   *domains;
	List	   *types;			/* all that are not built in, itself too */
} MlcTypeParts;

/*
 * Looks through domains, arrays, ranges and rows.  Takes no lock on a relation.  A
 * type that is gone holds nothing.
 */
extern MlcTypeParts mlc_type_parts(Oid type);

/* Does some type print the names of this catalog's objects? */
extern bool mlc_type_prints_names_of(Oid catalog);

/* The expressions of the CHECK constraints of all its domains. */
extern List *mlc_type_checks(Oid type);

/* Does this text begin with a word that names a time by the clock, as "now" and "today" do? */
extern bool mlc_type_input_is_clock(const char *input);

/* Has it such a word anywhere, as "[now,)" has? */
extern bool mlc_type_input_has_clock(const char *input);

#endif							/* MLC_RULE_TYPES_H */
