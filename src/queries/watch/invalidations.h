/*-------------------------------------------------------------------------
 *
 * queries/watch/invalidations.h
 *	  Which read sets the DDL of a transaction voids.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_QUERIES_WATCH_INVALIDATIONS_H
#define MLC_QUERIES_WATCH_INVALIDATIONS_H

#include "postgres.h"

#include "catalog/objectaccess.h"

/* From the object access hook: notes what the invalidation messages will not tell. */
extern void mlc_invalidations_object(ObjectAccessType access, Oid classid, Oid objectid, int subid);

/*
 * Names the tags of this transaction's DDL, before its commit or PREPARE.  Returns
 * whether the trigger of a watched table has come, gone or changed.
 */
extern bool mlc_invalidations_name(bool prepare, bool in_vacuum, bool roles_changed);

/* Forgets the notes when a transaction ends. */
extern void mlc_invalidations_forget(void);

#endif							/* MLC_QUERIES_WATCH_INVALIDATIONS_H */
