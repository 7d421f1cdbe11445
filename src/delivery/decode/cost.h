/*-------------------------------------------------------------------------
 *
 * delivery/decode/cost.h
 *	  Is a transaction past the default purge threshold still cheaper to deliver?
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DECODE_COST_H
#define MLC_DECODE_COST_H

#include "postgres.h"

#include "model/rule.h"

/* What a change of a rule has the relay do.  The later the kind, the sooner a purge pays. */
typedef enum MlcCostKind
{
	MLC_COST_REMOVAL,
	MLC_COST_REPLICA,
	MLC_COST_UPDATE,
	MLC_COST_UNKNOWN			/* it runs queries, or walks a tag */
} MlcCostKind;

/* The changes of one transaction so far.  It begins as all zeros. */
typedef struct MlcCost
{
	int64		changes[MLC_COST_UNKNOWN + 1];	/* the caller counts them */
	bool		weighed;		/* the next two are set */
	bool		by_threshold;	/* the user has chosen one */
	int64		keyspace;		/* keys that a purge would scan */
} MlcCost;

/* Set by the relay.  Returns the number of keys in the largest server, and waits for that. */
extern int64 (*mlc_cost_count_keys) (void);

extern MlcCostKind mlc_cost_kind(const MlcRule *rule);

/* For a transaction that is past mlcache.purge_threshold.  Once false, it stays so. */
extern bool mlc_cost_favors_delivery(MlcCost *cost);

#endif							/* MLC_DECODE_COST_H */
