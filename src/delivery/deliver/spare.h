/*-------------------------------------------------------------------------
 *
 * delivery/deliver/spare.h
 *	  A connection in reserve, to disarm a Redis that takes no new one.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DELIVER_SPARE_H
#define MLC_DELIVER_SPARE_H

#include "postgres.h"

#include "delivery/deliver/target.h"

typedef struct MlcSpare MlcSpare;

extern MlcSpare *mlc_spare_create(void);

/* For each turn of the relay.  True if the target has just confirmed that it is disarmed. */
extern bool mlc_spare_run(MlcTarget *target);

#endif							/* MLC_DELIVER_SPARE_H */
