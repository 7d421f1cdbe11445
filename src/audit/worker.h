/*-------------------------------------------------------------------------
 *
 * audit/worker.h
 *	  When the monitor and the auditor of a database run.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_AUDIT_WORKER_H
#define MLC_AUDIT_WORKER_H

#include "postgres.h"

#include "base/process.h"
#include "shm/segment.h"

/* For the launcher. */
extern MlcWant mlc_monitor_wanted(MlcDemand *demand);
extern MlcWant mlc_auditor_wanted(MlcDemand *demand);

/* Do the settings and the database ask for one?  The caller holds MlcShared.lock. */
extern bool mlc_monitor_is_needed(const MlcRelayShared *relay);
extern bool mlc_auditor_is_needed(const MlcRelayShared *relay);

/*
 * The main loop of both; it returns when the worker is needed no more.  tick returns
 * the ms from its own start to that of the next.
 */
extern void mlc_worker_loop(MlcRelayShared *relay, bool (*is_needed) (const MlcRelayShared *), int (*tick) (void));

#endif							/* MLC_AUDIT_WORKER_H */
