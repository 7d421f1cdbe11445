/*-------------------------------------------------------------------------
 *
 * writeback/merge/union.h
 *	  Unions of arrays and of jsonb, which do not depend on the order of their parts.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_MERGE_UNION_H
#define MLC_MERGE_UNION_H

#include "postgres.h"

/* The distinct elements of two arrays of one dimension, sorted, with NULL last. */
extern Datum mlc_union_arrays(Datum a, Datum b, Oid collation);

/* Of two objects or two arrays.  Raises 22023 for anything else. */
extern Datum mlc_union_jsonb(Datum a, Datum b);

#endif							/* MLC_MERGE_UNION_H */
