/*-------------------------------------------------------------------------
 *
 * writeback/site/patch.h
 *	  Puts back a write that has lost, or tries a rejected change again.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_SITE_PATCH_H
#define MLC_SITE_PATCH_H

#include "postgres.h"

/*
 * Both return false unless the record is there and has come from sites.  This one is
 * an ordinary write, which all sites get.  It takes the caller's rights, and runs as the
 * table's owner.
 */
extern bool mlc_patch_undo(int64 id);

/*
 * Brings the row to the state that the others have.  It is for the table's owner.  At a
 * site it also returns true for a record that is gone.
 */
extern bool mlc_patch_retry(int64 id, bool with_changes);

#endif							/* MLC_SITE_PATCH_H */
