/*-------------------------------------------------------------------------
 *
 * redis/calls_lock.h
 *	  Calls of lua/lock.lua.  A mode is "S" or "X".
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_REDIS_CALLS_LOCK_H
#define MLC_REDIS_CALLS_LOCK_H

#include "redis/calls.h"

static inline MlcCall *
mlc_call_lock(const char *ns, const char *name, const char *owner, const char *mode,
			  int64 ttl, int64 wait, int64 serial)
{
	return mlc_call("mlc_lock", "[s", "sssslll", ns, name, owner, mode, ttl, wait, serial);
}

static inline MlcCall *
mlc_call_renew(const char *ns, const char *name, const char *owner, int64 ttl, int64 serial)
{
	return mlc_call("mlc_renew", "i", "sssll", ns, name, owner, ttl, serial);
}

static inline MlcCall *
mlc_call_lock_copy(const char *ns, const char *name, const char *owner, const char *mode, int64 ttl, int64 serial)
{
	return mlc_call("mlc_lock_copy", "i", "ssssll", ns, name, owner, mode, ttl, serial);
}

static inline MlcCall *
mlc_call_unlock(const char *ns, const char *name, const char *owner, int64 serial)
{
	return mlc_call("mlc_unlock", "i", "sssl", ns, name, owner, serial);
}

static inline MlcCall *
mlc_call_lock_wait(const char *ns, const char *name, const char *owner, const char *mode,
				   int64 wait)
{
	return mlc_call("mlc_lock_wait", "[s", "ssssl", ns, name, owner, mode, wait);
}

static inline MlcCall *
mlc_call_lock_nowait(const char *ns, const char *owner)
{
	return mlc_call("mlc_lock_nowait", "i", "ss", ns, owner);
}

static inline MlcCall *
mlc_call_locked(const char *ns)
{
	return mlc_call("mlc_locked", "S", "s", ns);
}

static inline MlcCall *
mlc_call_lock_sweep(const char *ns)
{
	return mlc_call("mlc_lock_sweep", "+", "s", ns);
}

static inline MlcCall *
mlc_call_lock_slot_open(const char *ns)
{
	return mlc_call("mlc_lock_slot_open", "+", "s", ns);
}

static inline MlcCall *
mlc_call_holders(const char *ns, const char *name)
{
	return mlc_call("mlc_holders", "[", "ss", ns, name);
}

#endif							/* MLC_REDIS_CALLS_LOCK_H */
