/*-------------------------------------------------------------------------
 *
 * queries/resultcache/invalidate/stamps.h
 *	  When each tag was last written, and whether a commit is under way with it.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_INVALIDATE_STAMPS_H
#define MLC_INVALIDATE_STAMPS_H

#include "postgres.h"

#include "model/readtag.h"

/* Nothing here throws. */

/* A reading of the clock that each stamped commit advances. */
typedef uint64 MlcTick;

#define MLC_TICK_COMMITTING PG_UINT64_MAX	/* later than any tick */

/* The tags that count for every entry of a database, and for every entry of the server. */
#define MLC_TAG_DATABASE(dbid) mlc_readtag_relation(dbid, 1)
#define MLC_TAG_SERVER MLC_TAG_DATABASE(InvalidOid)

/* The tag of any write to the catalogs of roles.  Needs catalog/pg_auth_members.h. */
#define MLC_TAG_MEMBERSHIPS mlc_readtag_relation(InvalidOid, AuthMemRelationId)

/* The tag of any DDL that has invalidated something.  Loads under way check this tag. */
#define MLC_TAG_DDL(dbid) mlc_readtag_relation(dbid, 2)

/* The tags of one relation are in one group, which few others share. */
#define MLC_STAMP_GROUPS (1 << MLC_READTAG_RELATION_BITS)
#define mlc_stamps_group(tag) ((tag) >> (64 - MLC_READTAG_RELATION_BITS))

typedef struct MlcWrittenTag
{
	MlcReadTag	tag;
	int			way;			/* the way of its bucket where the tag is
								 * counted in */
	bool		is_local;		/* the commit's note leaves it out */
} MlcWrittenTag;

/* Requests shared memory.  From _PG_init only. */
extern void mlc_stamps_init(void);

/* Returns the current tick.  A snapshot taken afterwards sees all commits up to that tick. */
extern MlcTick mlc_stamps_now(void);

/* Advances the clock, and returns a tick after all that have been read.  Not on a standby. */
extern MlcTick mlc_stamps_advance(void);

/* Starts to bring into the processor's cache what counting in will write. */
extern void mlc_stamps_prefetch(uint64 tag);

/*
 * Marks tags as being committed, and sets their "way".  Call this before the
 * commit is visible.  Readers get MLC_TICK_COMMITTING until the tags are
 * counted out.
 */
extern void mlc_stamps_count_in(MlcWrittenTag *tags, int ntags);

/*
 * Takes the marks off, after the commit has sent its invalidation messages or
 * has failed.  If "committed", stamps the tags with a new tick.  Returns that
 * tick, or 0 if nothing was stamped.
 */
extern MlcTick mlc_stamps_count_out(const MlcWrittenTag *tags, int ntags, bool committed);

/* Notes a write without counting in.  The caller keeps readers away until it is done. */
extern void mlc_stamps_write(uint64 tag, uint64 columns, MlcTick tick);

/*
 * Returns a tick after which none of these columns was written, or
 * MLC_TICK_COMMITTING.  Also gives the tag an exact stamp if there is room,
 * and notes its column hint.
 */
extern MlcTick mlc_stamps_read(uint64 tag, uint64 columns);

/*
 * Returns the latest mlc_stamps_read() of some tags, or 0 for none.  All tags
 * are read, so that each has an exact stamp for the next load.
 */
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
