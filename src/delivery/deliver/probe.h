/*-------------------------------------------------------------------------
 *
 * delivery/deliver/probe.h
 *	  Notices that the master behind the address of a target has been replaced.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DELIVER_PROBE_H
#define MLC_DELIVER_PROBE_H

#include "postgres.h"

#include "delivery/deliver/target.h"

/*
 * Notes which process a new connection leads to.  Waits.  False: the target is down.
 * None of these does anything with Sentinel or a cluster.
 */
extern bool mlc_probe_identify(MlcTarget *target);

/* Goes on without waiting.  True: the target is live, and no longer at its address. */
extern bool mlc_probe_run(MlcTarget *target);

/* Disarms such a target, with no batch in flight, and has it connected anew.  Waits. */
extern void mlc_probe_leave(MlcTarget *target);

#endif							/* MLC_DELIVER_PROBE_H */
