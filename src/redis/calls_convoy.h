/*-------------------------------------------------------------------------
 *
 * redis/calls_convoy.h
 *	  The calls that set and end the marks of several commits at once.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_REDIS_CALLS_CONVOY_H
#define MLC_REDIS_CALLS_CONVOY_H

#include "postgres.h"

#include "model/version.h"
#include "redis/conn.h"
#include "shm/lanes.h"
#include "utils/builtins.h"

#define MLC_OWNER_LEN 40

/* One commit's mark on one key.  It has no pointers, so it can be passed on. */
typedef struct MlcMark
{
	uint32		keylen;
	uint32		payloadlen;
	bool		writes;			/* the release brings a payload */
	bool		tell;			/* the next reader may be told the version */
	char		owner[MLC_OWNER_LEN];
	char		version[MLC_VERSION_LEN + 1];	/* "": not committed */
	char		ttl[MAXINT8LEN + 1];
	char		data[FLEXIBLE_ARRAY_MEMBER];	/* the key, then the payload */
} MlcMark;

#define MLC_MARK_SIZE(datalen) INTALIGN(sizeof(MlcMark) + (Size) (datalen))

/* Each appends one call for a load of marks.  Neither throws nor pallocs. */
extern void mlc_call_quarantine_many(MlcConn *conn, const char *ns, const MlcLoad *marks);
extern void mlc_call_release_many(MlcConn *conn, const char *ns, const MlcLoad *marks);

/*
 * Reads the answer to the convoy's quarantine, or NULL, and clears marked for
 * each commit that it does not fully serve.  Returns the number of the near
 * caches' directory, or 0.
 */
extern int64 mlc_call_quarantine_many_answer(const MlcReply *reply, MlcConvoy *convoy);

#endif							/* MLC_REDIS_CALLS_CONVOY_H */
