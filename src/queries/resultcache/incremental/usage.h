/*-------------------------------------------------------------------------
 *
 * queries/resultcache/incremental/usage.h
 *	  Charges the work of attempts to the client's statement.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_INCREMENTAL_USAGE_H
#define MLC_INCREMENTAL_USAGE_H

#include "postgres.h"

#include "executor/execdesc.h"

/* Is there work that no statement has been charged with?  Clear it when a transaction ends. */
extern bool mlc_usage_is_due;

/* Call around an attempt. */
extern void mlc_usage_begin(void);
extern void mlc_usage_end(void);

/* Call before a run of the executor, while mlc_usage_is_due. */
extern void mlc_usage_charge(QueryDesc *query);

#endif							/* MLC_INCREMENTAL_USAGE_H */
