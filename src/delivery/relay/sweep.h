/*-------------------------------------------------------------------------
 *
 * delivery/relay/sweep.h
 *	  Cleans up after strong commits: marks that nobody ends any more, and
 *	  prepared transactions.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_RELAY_SWEEP_H
#define MLC_RELAY_SWEEP_H

#include "postgres.h"

/* Takes one small step, with no batch in flight.  strong: there are such rules. */
extern void mlc_sweep_run(bool strong);

/* Is a scan under way whose next step can be taken now? */
extern bool mlc_sweep_can_step(void);

#endif							/* MLC_RELAY_SWEEP_H */
