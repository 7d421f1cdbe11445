/*-------------------------------------------------------------------------
 *
 * redis/calls_across.h
 *	  Calls of sessions for keys in many hash slots of one master (lua/across.lua).
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_REDIS_CALLS_ACROSS_H
#define MLC_REDIS_CALLS_ACROSS_H

#include "redis/calls.h"
#include "redis/cluster.h"

/*
 * Does the error say that the keys may be at another node?  A call that declares no keys
 * is not redirected: it fails inside, or a replica says that it is one.
 */
static inline bool
mlc_call_across_is_misdirected(const MlcReply *reply)
{
	return mlc_cluster_has_moved(reply) || reply->error == MLC_REDIS_SCRIPT_NOT_LOCAL ||
		reply->error == MLC_REDIS_READONLY;
}

static inline MlcCall *
mlc_call_mget_across(const MlcArgs *keys, const char *token, int lease, const char *ns, bool stale)
{
	return mlc_call("mlc_mget_across", "[", "dAsdss", keys->argc, keys, token, lease, ns, stale ? "1" : NULL);
}

static inline MlcCall *
mlc_call_quarantine_across(const MlcArgs *keys, const char *ns, const char *owner, bool remember)
{
	return mlc_call("mlc_quarantine_across", "[", "dAssd", keys->argc, keys, ns, owner, remember);
}

/* As mlc_call_release().  For mlc_call_release_aborted() the number of keys is one more key. */
static inline MlcCall *
mlc_call_release_across(const MlcArgs *keys, const char *ns, const char *owner,
						const char *version, bool tell, const MlcArgs *rows)
{
	return mlc_call("mlc_release_across", "i", "dAssbdA", keys->argc, keys, ns, owner, version,
					MLC_VERSION_LEN, tell, rows);
}

/* Its answer is no array if a key is not here. */
static inline MlcCall *
mlc_call_pending_across(const MlcArgs *keys, const char *ns)
{
	return mlc_call("mlc_pending_across", "[", "dAs", keys->argc, keys, ns);
}

/* The epoch and applied, or an empty array where no hit can be read with plain commands. */
static inline MlcCall *
mlc_call_look(const char *ns)
{
	return mlc_call("mlc_look", "[", "s", ns);
}

#endif							/* MLC_REDIS_CALLS_ACROSS_H */
