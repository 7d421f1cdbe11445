/*-------------------------------------------------------------------------
 *
 * delivery/deliver/bulk.h
 *	  Removals by tag or pattern, and the indexes of tags.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DELIVER_BULK_H
#define MLC_DELIVER_BULK_H

#include "postgres.h"

#include "delivery/decode/batch.h"
#include "delivery/deliver/target.h"
#include "redis/calls_deliver.h"

#define MLC_BULK_SCAN "1000"	/* names that one step looks at */
#define MLC_BULK_UNTAG "200"	/* and members of an index */
#define MLC_BULK_SCAN_COST 5000 /* for mlc_bulk_admit(), of a step of a scan */
#define MLC_BULK_ANY_VERSION "ffffffffffffffffffffffff"

/* A removal that is under way.  Each step is sent when the last one is answered. */
typedef struct MlcBulk
{
	bool		by_index;
	char	   *name;			/* of the index, or a glob of guards */
	const char *scope;			/* its name, should void.c take over */
	MlcVersion	floor;			/* the same as version */
	char		version[MLC_VERSION_LEN + 1];	/* what is no older stays */
	MlcCursor	cursor;
} MlcBulk;

/* A batch is about to be queued on the target. */
extern void mlc_bulk_begin_batch(MlcTarget *target);

/*
 * May the event's removal begin?  If not, a floor stands for it.  cost is about the
 * microseconds that Redis takes if it finds nothing.
 */
extern bool mlc_bulk_admit(MlcTarget *target, const MlcBatchEvent *event, int cost);

/* The same for a further step, where the last one has left its cursor open. */
extern bool mlc_bulk_go_on(MlcTarget *target, const MlcBulk *bulk);

/* Makes one in the pipeline's memory.  size is that of a struct that begins with it. */
extern void *mlc_bulk_create(MlcTarget *target, const MlcBatchEvent *event, const char *name,
							 Size size);

/* The kind of index that an event goes by, and the globs of guards for a pattern. */
extern char mlc_bulk_index_kind(const MlcBatchEvent *event);
extern List *mlc_bulk_globs(const MlcBatchEvent *event);

/* Reads and counts the answer to a step, and moves the cursor.  False: it is none. */
extern bool mlc_bulk_read(MlcTarget *target, MlcBulk *bulk, MlcReply *reply, MlcStepAnswer *step);

/*
 * Finds the indexes of the tags that match glob (NULL: all indexes) among the names
 * that begin with prefix, and has purge empty each.  Waits.
 */
extern bool mlc_bulk_purge(MlcTarget *target, const char *prefix, const char *glob,
						   bool (*purge) (MlcTarget *target, const char *index));

/* Has an idle target take dead members out of a few indexes.  Does not wait. */
extern void mlc_bulk_tidy(MlcTarget *target);

#endif							/* MLC_DELIVER_BULK_H */
