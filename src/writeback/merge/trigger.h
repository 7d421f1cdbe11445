/*-------------------------------------------------------------------------
 *
 * writeback/merge/trigger.h
 *	  The trigger that stamps what plain SQL does to a table with merge rules.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_MERGE_TRIGGER_H
#define MLC_MERGE_TRIGGER_H

#include "postgres.h"

#include "commands/trigger.h"

/* Makes, changes or drops the trigger, as the locked table's merge rules need. */
extern void mlc_merge_trigger_fit(Oid relid);

/* After ALTER TABLE, makes an enabled trigger fire in every session_replication_role again. */
extern void mlc_merge_trigger_fire_always(Oid relid);

/*
 * The OIDs of all tables and partitions that have the trigger, and so have merge rules.  It
 * scans pg_trigger and reads no table of ours, so it also works beside outdated SQL objects.
 */
extern List *mlc_merge_trigger_tables(void);

/* Stamps the row.  Raises 55000 beside outdated SQL objects. */
extern void mlc_merge_trigger_fire(TriggerData *data);

#endif							/* MLC_MERGE_TRIGGER_H */
