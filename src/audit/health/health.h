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

/* What health() and check_setup() say of a database that for_tests() has marked. */
#define MLC_HEALTH_FOR_TESTS \
	"mlcache.for_tests() has marked this database, or one that it was copied from, as a test database." \
	" If another database has rules for the same keys, this one stops deleting them."
#define MLC_HEALTH_FOR_TESTS_FIX \
	"DELETE FROM mlcache.lineage WHERE for_tests;" \
	" SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE backend_type = 'mlcache relay' AND datname = current_database();" \
	" -- as a superuser, and only if this is not a test database"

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
 * What costs more, since it goes through all rules: what the catalogs say of them, and whether they
 * match keys in the servers of these looks.  The SQL objects must be current.
 */
extern List *mlc_health_check_catalogs(void);
extern List *mlc_health_check_matches(const MlcRedisLook *looks, int nlooks);

/*
 * All of these with a fresh look at each Redis, and what raises no alert.
 * Takes a second for each Redis that does not answer.
 */
extern List *mlc_health_check_all(void);

/* What queries/audit/sampler.c raises alerts for.  Reads only shared memory. */
extern List *mlc_health_check_sampled(MlcHistory *history);

/*
 * Says what this database loses under an allkeys-* policy.  *is_unsafe: that is more
 * than a purge now and then.  This waits for no lock.
 */
extern char *mlc_health_describe_allkeys(const char *policy, bool *is_unsafe);

/* The replication slot of this database. */
typedef struct MlcSlotLook
{
	int64		retained;		/* bytes of WAL; -1: there is no slot */
	int64		left;			/* bytes until it is lost; -1: no limit */
	bool		lost;			/* or about to be */
	bool		was_idle;		/* lost to idle_replication_slot_timeout */
} MlcSlotLook;

/* In a transaction with a snapshot. */
extern void mlc_health_look_at_slot(MlcSlotLook *look);

#endif							/* MLC_AUDIT_HEALTH_H */
