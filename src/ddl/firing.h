/*-------------------------------------------------------------------------
 *
 * ddl/firing.h
 *	  Makes and drops the capture trigger of a table, and keeps it firing.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DDL_FIRING_H
#define MLC_DDL_FIRING_H

#include "postgres.h"

#include "catalog/pg_trigger.h"
#include "utils/relcache.h"

#define MLC_TRIGGER_NAME "mlcache_capture"
#define MLC_AFTER_EACH_CHANGE (TRIGGER_TYPE_ROW | TRIGGER_TYPE_INSERT | TRIGGER_TYPE_UPDATE | TRIGGER_TYPE_DELETE)

typedef enum MlcFiringMend
{
	MLC_FIRING_STATES,			/* after ALTER TABLE: makes no trigger */
	MLC_FIRING_STRONG,			/* also makes one that a strong rule lacks */
	MLC_FIRING_ALL				/* makes and enables those of all rules */
} MlcFiringMend;

/* Locks the writers of a table and its partitions out, by mlc_locks_need(). */
extern void mlc_firing_lock_writers(Oid relid);

/* Drops a trigger of the table, with its clones.  That locks readers out too. */
extern void mlc_firing_drop(Oid relid, Oid trigger);

/* Drops the capture triggers of a table and its partitions, except clones from above. */
extern void mlc_firing_drop_own(Oid relid);

/* Makes or drops the trigger of a locked table whose rules have changed. */
extern void mlc_firing_fit(Oid relid);

/* Makes a trigger of a locked table fire ALWAYS, but not its clones. */
extern void mlc_firing_always(Relation relation, Oid trigger);

/* Puts the triggers of a table and its partitions right; returns how many. */
extern int	mlc_firing_mend(Oid relid, MlcFiringMend how);

/*
 * The first of a table and its partitions whose trigger does not always fire,
 * or InvalidOid.  Passes over those that it would have to wait for.
 */
extern Oid	mlc_firing_find_silent(Oid relid);

/* Does a rule of the table, or of one that it is a partition of, need it? */
extern bool mlc_firing_is_needed(Oid relid, bool *strong);

/* Makes a trigger that always calls this function of ours.  type is as in pg_trigger.tgtype. */
extern void mlc_firing_create(Oid relid, char *name, char *function, int type);

#endif							/* MLC_DDL_FIRING_H */
