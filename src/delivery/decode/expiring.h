/*-------------------------------------------------------------------------
 *
 * delivery/decode/expiring.h
 *	  Free keys that a late relay lets expire before it has read the touch that saves them.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DECODE_EXPIRING_H
#define MLC_DECODE_EXPIRING_H

#include "postgres.h"

#include "delivery/decode/batch.h"

/* For each event in the order of WAL, before it is added to the batch.  May add a set. */
extern void mlc_expiring_note(MlcBatch *batch, MlcRelayRule *rule, const MlcEvent *event, MlcVersion version, TimestampTz committed);

/* Events may have been left out, or will come again. */
extern void mlc_expiring_reset(void);

#endif							/* MLC_DECODE_EXPIRING_H */
