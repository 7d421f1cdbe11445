/*-------------------------------------------------------------------------
 *
 * invalidate/stamps.h
 *	  When each tag was last written, and whether a commit is under way with it.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_INVALIDATE_STAMPS_H
#define MLC_INVALIDATE_STAMPS_H

#include "postgres.h"

#include "model/readtag.h"

/* Nothing here throws. */

typedef uint64 MlcTick;

#define MLC_TICK_COMMITTING PG_UINT64_MAX	/* later than any tick */

/* The names that count for every entry of a database, and for every entry of the server. */
#define MLC_NAME_DATABASE(dbid) mlc_readtag_relation(dbid, 1)
#define MLC_NAME_SERVER MLC_NAME_DATABASE(InvalidOid)

/* The name of any write to the catalogs of roles.  Needs catalog/pg_auth_members.h. */
#define MLC_NAME_MEMBERSHIPS mlc_readtag_relation(InvalidOid, AuthMemRelationId)

/* The name of any DDL that has named something.  It counts only for loads under way. */
#define MLC_NAME_DDL(dbid) mlc_readtag_relation(dbid, 2)

/* The names of one relation are in one group, which few others share. */
#define MLC_STAMP_GROUPS (1 << MLC_READTAG_RELATION_BITS)
#define mlc_stamps_group(name) ((name) >> (64 - MLC_READTAG_RELATION_BITS))

typedef struct MlcWrittenTag
{
	MlcReadTag	tag;
	int			way;			/* where it is counted in */
} MlcWrittenTag;

/* From _PG_init only. */
extern void mlc_stamps_init(void);

/* A snapshot that is taken after this call sees all commits up to the tick. */
extern MlcTick mlc_stamps_now(void);

/* A tick after all that have been read.  Not on a standby. */
extern MlcTick mlc_stamps_advance(void);

/* Starts to bring into the processor's cache what counting in will write. */
extern void mlc_stamps_prefetch(uint64 name);

/* Before a commit is visible, and after it has sent its invalidation messages or has failed.  Returns its tick, or 0. */
extern void mlc_stamps_count_in(MlcWrittenTag *tags, int ntags);
extern MlcTick mlc_stamps_count_out(const MlcWrittenTag *tags, int ntags, bool committed);

/* Notes a write without counting in.  The caller keeps readers away until it is done. */
extern void mlc_stamps_write(uint64 name, uint64 columns, MlcTick tick);

/* A tick after which none of these columns was written.  From now on the name has an exact stamp, and its hint. */
extern MlcTick mlc_stamps_read(uint64 name, uint64 columns);

/* The latest of these for some tags.  It reads them all, so that each is exact for the next load. */
static inline MlcTick
mlc_stamps_last(const MlcReadTag *tags, int ntags)
{
	MlcTick		last = 0;

	for (int i = 0; i < ntags; i++)
	{
		MlcTick		tick = mlc_stamps_read(tags[i].name, tags[i].columns);

		last = Max(last, tick);
	}
	return last;
}

#endif							/* MLC_INVALIDATE_STAMPS_H */
