/*-------------------------------------------------------------------------
 *
 * deliver/tenure.h
 *	  The relay claims each Redis before it uses it, and notes those it has left.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DELIVER_TENURE_H
#define MLC_DELIVER_TENURE_H

#include "postgres.h"

#include "deliver/target.h"

/* The relay has read these rules (MlcRule) and its servers.  In a transaction. */
extern void mlc_tenure_loaded(List *rules);

/*
 * Claims the namespace and the keys of the rules, over an idle connection.
 * Waits.  False: the target is down, or must wait for another database.
 */
extern bool mlc_tenure_claim(MlcTarget *target);

/* Has a live target claim again if its rules have changed. */
extern void mlc_tenure_keep(MlcTarget *target);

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

#endif							/* MLC_DELIVER_TENURE_H */
