/*-------------------------------------------------------------------------
 *
 * writeback/merge/owner.h
 *	  The settings under which a table's owner would write to it.
 *
 * A write that the flusher makes fires triggers and computes defaults.  These must
 * see the time zone, search_path and so on of a new session of the owner, while keys
 * and operands are read and printed under the pinned formats of rule/disguise.h:
 *
 * 	mlc_disguise_put_on(&disguise, relid);
 * 	settings = mlc_owner_settings(relid);
 * 	... read the values ...
 * 	nestlevel = mlc_owner_set(settings);
 * 	... UPDATE ...
 * 	mlc_owner_unset(nestlevel);
 * 	mlc_disguise_take_off(&disguise);
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_MERGE_OWNER_H
#define MLC_MERGE_OWNER_H

#include "postgres.h"

#include "writeback/merge/table.h"
#include "nodes/pg_list.h"
#include "rule/disguise.h"

/*
 * Returns the settings in which a new session of the relation's owner differs from
 * this process as it is now, in the current context.  Timeouts and the properties
 * of the transaction are left out.  It reads a catalog, so call it once for many rows.
 */
extern List *mlc_owner_settings(Oid relid);

/* Puts them into effect, until the second call or the end of a failed subtransaction. */
extern int	mlc_owner_set(List *settings);
extern void mlc_owner_unset(int nestlevel);

/*
 * As mlc_disguise_put_on(), for reading keys and operands.  If the table has domains,
 * their checks may need the owner's search_path, so that is appended.
 */
extern void mlc_owner_put_on(MlcDisguise *disguise, const MlcMergeTable *table);

/* For the launcher, which has no database and no role: shares the server's own settings. */
extern void mlc_owner_share_defaults(void);

#endif							/* MLC_MERGE_OWNER_H */
