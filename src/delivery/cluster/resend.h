/*-------------------------------------------------------------------------
 *
 * delivery/cluster/resend.h
 *	  Sends what a master has refused to the one that has it now.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_CLUSTER_RESEND_H
#define MLC_CLUSTER_RESEND_H

#include "postgres.h"

#include "delivery/cluster/map.h"

/* Once all replies are in.  May wait for a new map.  True: more has been sent. */
extern bool mlc_resend(MlcGroup *group);

#endif							/* MLC_CLUSTER_RESEND_H */
