/*-------------------------------------------------------------------------
 *
 * delivery/deliver/standbys.h
 *	  How far the standbys have replayed, for the action "delete".
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DELIVER_STANDBYS_H
#define MLC_DELIVER_STANDBYS_H

#include "postgres.h"

#include "access/xlogdefs.h"

/*
 * Returns the lowest position that a standby within mlcache.delete_max_lag has replayed, or
 * PG_UINT64_MAX if there is none.  decoded is the end of a recent record.  Call it several
 * times a second, since it also notices standbys that leave.
 */
extern XLogRecPtr mlc_standbys_replayed(XLogRecPtr decoded);

/* Reads the stored standbys.  Call it once. */
extern void mlc_standbys_load(void);

#endif							/* MLC_DELIVER_STANDBYS_H */
