/*-------------------------------------------------------------------------
 *
 * redis/calls_void.h
 *	  Calls of lua/void.lua.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_REDIS_CALLS_VOID_H
#define MLC_REDIS_CALLS_VOID_H

#include "redis/calls.h"

static inline MlcCall *
mlc_call_void(const char *ns, const char *nonce, const char *name, const char *pattern,
			  MlcVersion floor, MlcVersion since)
{
	return mlc_call("mlc_void", "+", "ssssvv", ns, nonce, name, pattern, floor, since);
}

static inline MlcCall *
mlc_call_voids(const char *ns)
{
	return mlc_call("mlc_voids", "S", "ss", ns, "signatures");
}

/* Returns the name of floor n of its answer; NULL if there are no more. */
static inline const char *
mlc_call_read_void(const MlcReply *reply, size_t n, MlcVersion *floor, MlcVersion *since)
{
	MlcReply  **fields = 3 * n + 2 < reply->nelements ? reply->elements + 3 * n : NULL;

	return fields && mlc_version_parse(fields[1]->str, fields[1]->len, floor) &&
		mlc_version_parse(fields[2]->str, fields[2]->len, since) ? fields[0]->str : NULL;
}

static inline MlcCall *
mlc_call_reap(const char *ns, const char *nonce, const List *keys)
{
	return mlc_call("mlc_reap", "i", "ssL", ns, nonce, keys);
}

static inline MlcCall *
mlc_call_reap_guarded(const char *ns, const char *nonce, const List *keys)
{
	return mlc_call("mlc_reap_guarded", "S", "ssL", ns, nonce, keys);
}

static inline MlcCall *
mlc_call_refilled(const char *ns, int32 rule)
{
	return mlc_call("mlc_refilled", "i", "sd", ns, rule);
}

static inline MlcCall *
mlc_call_lift(const char *ns, const char *nonce, const List *names)
{
	return mlc_call("mlc_lift", "+", "ssL", ns, nonce, names);
}

#endif							/* MLC_REDIS_CALLS_VOID_H */
