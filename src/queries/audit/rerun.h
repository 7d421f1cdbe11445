/*-------------------------------------------------------------------------
 *
 * queries/audit/rerun.h
 *	  Runs a sampled call of mlcache.query() again, as its role and under its settings.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_AUDIT_RERUN_H
#define MLC_AUDIT_RERUN_H

#include "postgres.h"

#include "queries/read/sample.h"

/*
 * Its result under a new snapshot, in the current context.  NULL if this session
 * cannot repeat it: it fails, means something else by now, or could not be cached
 * without a ttl.  A cancellation is raised.
 */
extern text * mlc_rerun(const MlcSampledCall *sample);

/* Runs an action in the same way, under these MlcScopeItems.  False if that has failed. */
extern bool mlc_rerun_as(Oid role, List *settings, void (*action) (void *), void *arg);

#endif							/* MLC_AUDIT_RERUN_H */
