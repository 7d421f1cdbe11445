/*-------------------------------------------------------------------------
 *
 * delivery/deliver/tenure.h
 *	  The relay claims each Redis before it uses it, and notes those it has left.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DELIVER_TENURE_H
#define MLC_DELIVER_TENURE_H

#include "postgres.h"

#include "delivery/deliver/target.h"
#include "redis/claim.h"
#include "redis/visit.h"

typedef struct MlcTenure
{
	uint64		visit;			/* the id of its record */
	uint64		templates;		/* a hash of those that were claimed */
	uint64		loads;			/* how often rules had been read by then */
	MlcClaimWatch watch;
	int64		stolen_at;		/* when another relay last armed it; 0: never */
	int64		recheck_at;		/* when a copy claims it again; 0: never */
	bool		refused;		/* it is another database's */
	bool		is_copy;		/* and we are not about to succeed that one */
	bool		leaving;		/* all that is ours there is being removed, */
	bool		emptied;		/* and has been */
} MlcTenure;

/* Does the Redis belong to another database? */
static inline bool
mlc_tenure_is_foreign(const MlcTarget *target)
{
	return target->tenure->refused || target->guest != NULL;
}

/* The relay has read these rules (MlcRule) and its servers.  In a transaction. */
extern void mlc_tenure_loaded(List *rules);

/*
 * Claims the namespace and the keys of the rules, over an idle connection.
 * Waits.  False: the target is down, or must wait for another database.
 */
extern bool mlc_tenure_claim(MlcTarget *target);

/*
 * The templates of those purges (MlcBatchEvent) whose keys the target's claim does not cover.  A
 * copy adds all of its own, since its original may have claimed them too.
 */
extern List *mlc_tenure_unclaimed(MlcTarget *target, List *purges);

/*
 * Gives up a reached, idle target if another database holds keys of these templates.  A guest
 * only stops purging.  Waits.
 */
extern void mlc_tenure_yield(MlcTarget *target, List *templates);

/* Have the rules of a live target changed, so that it must be claimed again? */
extern bool mlc_tenure_is_outdated(MlcTarget *target);

/*
 * Another relay has armed the target since this one did.  Returns true the first
 * time, when a purge is the answer.  From then on nobody is to serve.
 */
extern bool mlc_tenure_stolen(MlcTarget *target);

/* Disarms a target whose server has moved or gone, without waiting. */
extern void mlc_tenure_close(MlcTarget *target);

/* Hands the servers that no target stands for any more to launch/farewell. */
extern void mlc_tenure_review(void);

/* No relay follows: the same for all servers that were not emptied. */
extern void mlc_tenure_retire(void);

/* Nothing is left to do for this record of the server of that name. */
extern void mlc_tenure_settle(const MlcVisit *visit, const char *name);

/* The call of one step of mlc_leave. */
extern MlcCall *mlc_tenure_leave_call(MlcTarget *target, const char *step);

#endif							/* MLC_DELIVER_TENURE_H */
