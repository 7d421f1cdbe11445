/*-------------------------------------------------------------------------
 *
 * audit/health/health.h
 *	  Findings: what is not as it should be, and what to do about it.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_AUDIT_HEALTH_H
#define MLC_AUDIT_HEALTH_H

#include "postgres.h"

#include "audit/health/finding.h"
#include "audit/health/history.h"

/* The arguments of redis-cli that end an allkeys policy. */
#define MLC_HEALTH_POLICY_FIX "CONFIG SET maxmemory-policy volatile-lru # only if your own keys expire, since a full Redis then refuses writes"

/* Is it raised already?  It then ends a little below where it began. */
typedef bool (*MlcFindingRaised) (MlcFindingKind kind, const char *subject);

/*
 * What the monitor looks at each second: this server's own memory, the slot,
 * and its looks at Redis.  List of MlcHealthFinding, worst first, in the current
 * context.  In a transaction with a snapshot.
 */
extern List *mlc_health_check(MlcRelayShared *relay, MlcHistory *history,
							  const MlcRedisLook *looks, int nlooks,
							  MlcFindingRaised raised);

/*
 * The same with a fresh look at each Redis, and what concerns single rules.
 * Takes a second for each Redis that does not answer.
 */
extern List *mlc_health_check_all(void);

/* What queries/audit/sampler.c raises alerts for.  Reads only shared memory. */
extern List *mlc_health_check_sampled(MlcHistory *history);

/* Is Redis an application's own cache, in which we only delete?  This waits for no lock. */
extern bool mlc_health_only_deletes(void);

/* The replication slot of this database. */
typedef struct MlcSlotLook
{
	int64		retained;		/* bytes of WAL; -1: there is no slot */
	int64		left;			/* bytes until it is lost; -1: no limit */
	bool		lost;			/* or about to be */
} MlcSlotLook;

/* In a transaction with a snapshot. */
extern void mlc_health_look_at_slot(MlcSlotLook *look);

#endif							/* MLC_AUDIT_HEALTH_H */
