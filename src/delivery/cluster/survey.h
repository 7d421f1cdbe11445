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

/* Asks the nodes without hash slots once the masters have answered, and fills group->survey.  False: answers are due. */
extern bool mlc_survey_collect(MlcGroup *group);

/* Tells health() which questions a master refuses. */
extern void mlc_survey_report_rights(const MlcGroup *group);

/* Could this node of the record have taken keys along when it left? */
static inline bool
mlc_survey_must_account_for(const MlcNodeStatus *was)
{
	return was->is_target || was->open_slot != MLC_NO_SLOT;
}

#endif							/* MLC_CLUSTER_SURVEY_H */
