/*-------------------------------------------------------------------------
 *
 * redis/calls_strong.h
 *	  Calls of strong commits: marks, and closing what cannot be marked.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_REDIS_CALLS_STRONG_H
#define MLC_REDIS_CALLS_STRONG_H

#include "redis/calls.h"

/* Marks without a deadline, under any nonce.  by_guard: the one key is a guard. */
static inline MlcCall *
mlc_call_quarantine(bool by_guard, const MlcArgs *keys, const char *ns, const char *owner,
					bool remember)
{
	return mlc_call(by_guard ? "mlc_quarantine_guard" : "mlc_quarantine", "i", "A;sssss",
					keys, ns, "", owner, "0", remember ? "1" : NULL);
}

/* The text of version may be filled in later.  rows: a ttl and a payload a key. */
static inline MlcCall *
mlc_call_release(const MlcArgs *keys, const char *ns, const char *owner,
				 const char *version, bool tell, const MlcArgs *rows)
{
	return mlc_call("mlc_release", "[iii", "A;ssbdA", keys, ns, owner, version,
					MLC_VERSION_LEN, tell, rows);
}

/* Makes that the release of an abort: no version, no rows.  Allocates nothing. */
static inline void
mlc_call_release_aborted(MlcCommand *release, int nkeys)
{
	release->argvlen[nkeys + 5] = 0;
	release->argc = nkeys + 7;
}

static inline MlcCall *
mlc_call_close(const char *ns, const char *owner)
{
	return mlc_call("mlc_close", "+", "ss", ns, owner);
}

static inline MlcCall *
mlc_call_close_keys(const char *ns, const char *owner, const List *prefixes)
{
	return mlc_call("mlc_close_keys", "i", "ssL", ns, owner, prefixes);
}

static inline MlcCall *
mlc_call_closers(const char *ns)
{
	return mlc_call("mlc_closers", "S", "s", ns);
}

static inline MlcCall *
mlc_call_reopen(const char *ns, const char *applied, const List *owners)
{
	return mlc_call("mlc_reopen", "+", "ssL", ns, applied, owners);
}

#endif							/* MLC_REDIS_CALLS_STRONG_H */
