/*-------------------------------------------------------------------------
 *
 * audit/health/eviction.h
 *	  Warns of a rule whose entries can fill a Redis for good.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_AUDIT_HEALTH_EVICTION_H
#define MLC_AUDIT_HEALTH_EVICTION_H

#include "postgres.h"

#include "ddl/check.h"

/*
 * Learns the memory limits of the servers that the current role may use, once in a transaction.
 * Call it before a change of rules locks a table.  A server that fails raises no error.
 */
extern void mlc_eviction_survey(void);

/* After the rule is stored: a WARNING for each such server.  It does not talk to Redis. */
extern void mlc_eviction_warn(const MlcAttach *attach);

#endif							/* MLC_AUDIT_HEALTH_EVICTION_H */
