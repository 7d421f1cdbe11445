/*-------------------------------------------------------------------------
 *
 * delivery/cluster/asking.c
 *	  Calls that also reach the keys which a master is receiving.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "delivery/cluster/asking.h"

bool
mlc_asking_send(MlcTarget *target)
{
	return mlc_target_call(target, mlc_call_plain("ASKING", "+")) != NULL;
}

void
mlc_asking_ask(MlcTarget *target, MlcCall *call, MlcReader reader, void *arg)
{
	mlc_pipeline_ask(target, mlc_call_plain("ASKING", "+"), NULL, NULL);
	mlc_pipeline_ask(target, call, reader, arg);
}

MlcReply *
mlc_asking_call(MlcTarget *target, MlcCall *call)
{
	return mlc_asking_send(target) ? mlc_target_call(target, call) : NULL;
}
