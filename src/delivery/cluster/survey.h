/*-------------------------------------------------------------------------
 *
 * delivery/cluster/survey.h
 *	  Asks all masters of a Redis Cluster whether anything is moving, or has moved.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_CLUSTER_SURVEY_H
#define MLC_CLUSTER_SURVEY_H

#include "postgres.h"

#include "delivery/cluster/map.h"

/* First thing on a new connection: takes the master's status, and waits.  False: it has failed. */
extern bool mlc_survey_greet(MlcMaster *master);

/* Queues the questions, also for stray keys at the masters that are marked for it. */
extern void mlc_survey_ask(MlcGroup *group);

/* Sends what has been queued in the background, and notes that its answers are due. */
extern void mlc_survey_push(MlcTarget *target);

/* Puts the answers into group->survey, and waits for the masters without slots.  False: some are due. */
extern bool mlc_survey_collect(MlcGroup *group);

#endif							/* MLC_CLUSTER_SURVEY_H */
