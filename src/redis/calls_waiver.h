/*-------------------------------------------------------------------------
 *
 * redis/calls_waiver.h
 *	  Calls for a master that is not told of every batch (lua/waiver.lua).
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_REDIS_CALLS_WAIVER_H
#define MLC_REDIS_CALLS_WAIVER_H

#include "redis/calls.h"

static inline MlcCall *
mlc_call_waive(const char *ns, const char *nonce)
{
	return mlc_call("mlc_waive", "i", "ss", ns, nonce);
}

static inline MlcCall *
mlc_call_end_waiver(const char *ns, const char *nonce, MlcVersion sent)
{
	return mlc_call("mlc_end_waiver", "+", "ssv", ns, nonce, sent);
}

/* Does the applying of a lease say that its master does not know? */
static inline bool
mlc_call_is_waived(MlcVersion applying)
{
	return applying.lsn == PG_UINT64_MAX;
}

static inline MlcCall *
mlc_call_want_applying(const char *ns)
{
	return mlc_call("mlc_want_applying", "+", "s", ns);
}

#endif							/* MLC_REDIS_CALLS_WAIVER_H */
