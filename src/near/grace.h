/*-------------------------------------------------------------------------
 *
 * near/grace.h
 *	  The time after a start or a promotion in which forgotten holds may last.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_NEAR_GRACE_H
#define MLC_NEAR_GRACE_H

#include "postgres.h"

/* From _PG_init. */
extern void mlc_grace_init(void);

/* When those holds are over, by mlc_clock_ms(); 0: they are.  Not in recovery. */
extern int64 mlc_grace_end(void);

/* For a granter, before it grants holds of so many ms.  Raises errors of files. */
extern void mlc_grace_record(int length);

/* For the launcher: removes the record when there are no holds any more. */
extern void mlc_grace_tend(void);

#endif							/* MLC_NEAR_GRACE_H */
