/*-------------------------------------------------------------------------
 *
 * redis/calls_listing.h
 *	  Calls for the listing of a master's indexes (lua/listing.lua).
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_REDIS_CALLS_LISTING_H
#define MLC_REDIS_CALLS_LISTING_H

#include "redis/cursor.h"

static inline MlcCall *
mlc_call_listing_open(const char *ns, const char *token, const char *next_token)
{
	return mlc_call("mlc_listing_open", "i", "sss", ns, token, next_token);
}

static inline MlcCall *
mlc_call_listing_scan(const char *ns, const MlcCursor *cursor, const char *count)
{
	return mlc_call("mlc_listing_scan", "[si", "sss", ns, mlc_cursor_text(cursor), count);
}

/* Its answer is that of a step, followed by the hash tags of the slots that are left. */
static inline MlcCall *
mlc_call_untag_listed(const char *ns, const char *what, const char *version, const char *count, const char *token)
{
	return mlc_call("mlc_untag_listed", "[siSiSs", "sssss", ns, what, version, count, token);
}

#endif							/* MLC_REDIS_CALLS_LISTING_H */
