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
	const char *naming;			/* a type that prints names from the catalogs,
								 * such as "regclass"; or NULL */
	List	   *relations;		/* Oids of those whose row types it has */
} MlcTypeParts;

/*
 * Looks through domains, arrays, ranges and rows.  Takes no lock on a relation.  A
 * type that is gone holds nothing.
 */
extern MlcTypeParts mlc_type_parts(Oid type);

#endif							/* MLC_RULE_TYPES_H */
