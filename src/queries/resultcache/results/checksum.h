/*-------------------------------------------------------------------------
 *
 * queries/resultcache/results/checksum.h
 *	  A checksum of rows that does not depend on their order.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_RESULTS_CHECKSUM_H
#define MLC_RESULTS_CHECKSUM_H

#include "postgres.h"

#include "queries/resultcache/store/tuples.h"

/* A zeroed struct is the checksum of no rows. */
typedef struct MlcChecksum
{
	uint64		rows;
	uint64		sum;			/* of the rows' hashes */
} MlcChecksum;

static inline bool
mlc_checksum_equal(MlcChecksum a, MlcChecksum b)
{
	return a.rows == b.rows && a.sum == b.sum;
}

/* Adds a row.  May call output functions, and allocates in the current context. */
extern void mlc_checksum_add(MlcChecksum *checksum, TupleTableSlot *slot);

/* Returns the checksum of an entry's rows.  Allocates in the current context. */
extern MlcChecksum mlc_checksum_of_tuples(const MlcTuples *tuples, TupleDesc desc);

/* Returns the checksum of a JSON array as mlc_query_run() writes it. */
extern MlcChecksum mlc_checksum_of_json(const char *array, Size len);

#endif							/* MLC_RESULTS_CHECKSUM_H */
