/*-------------------------------------------------------------------------
 *
 * model/wrapped.h
 *	  Entries that hold an application's own serialization.
 *
 * The stores of contrib/ fill a rule's keys with {"mlcache:opaque":"..."}.  That is no row,
 * so SQL does not serve it and an audit does not compare it.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_MODEL_WRAPPED_H
#define MLC_MODEL_WRAPPED_H

#include "c.h"

#define MLC_WRAPPED_PREFIX "{\"mlcache:opaque\":"

static inline bool
mlc_entry_is_wrapped(const char *entry, size_t len)
{
	return len > strlen(MLC_WRAPPED_PREFIX) &&
		memcmp(entry, MLC_WRAPPED_PREFIX, strlen(MLC_WRAPPED_PREFIX)) == 0;
}

#endif							/* MLC_MODEL_WRAPPED_H */
