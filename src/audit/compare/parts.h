/*-------------------------------------------------------------------------
 *
 * audit/compare/parts.h
 *	  Takes a cached value apart into its arrays and objects.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_AUDIT_PARTS_H
#define MLC_AUDIT_PARTS_H

#include "postgres.h"

#include "nodes/pg_list.h"
#include "utils/jsonb.h"

#define MLC_VALUE_MAX_BYTES 1048576

/* An array or object that may hold a row. */
typedef struct MlcValuePart
{
	JsonbContainer *container;
	int			size;			/* of the container, in bytes */
	struct MlcValuePart *outer; /* NULL: it is the value */
	JsonbValue	name;			/* in the outer object; otherwise a null */
	uint64		place;			/* a hash of the names that lead to it */
	uint64		list_place;		/* the place that it would have in a list */
	int			level;
	bool		in_list;		/* itself, or a part around it */
	bool		has_siblings;	/* in such a list */
	bool		in_member;		/* inside an object that members.c has found */
	bool		in_list_member; /* ...in a list */
	bool		is_list;		/* an object whose names are known to be data */
	bool		is_accounted;	/* for ignored.c */
} MlcValuePart;

extern MlcValuePart *mlc_parts_root(Jsonb *value, bool is_list);

/* Appends the parts directly inside outer, unless they lie too deep. */
extern List *mlc_parts_append_inner(List *queue, MlcValuePart *outer);

#endif							/* MLC_AUDIT_PARTS_H */
