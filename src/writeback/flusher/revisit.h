/*-------------------------------------------------------------------------
 *
 * writeback/flusher/revisit.h
 *	  Returns to the changes that a pass over the queue cannot finish.
 *
 * Both functions are called outside a transaction, and return how many changes they have taken.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_FLUSHER_REVISIT_H
#define MLC_FLUSHER_REVISIT_H

#include "postgres.h"

#include "writeback/merge/change.h"

/* Queues for rows that are never found free.  in_haste says that other changes are waiting. */
extern int64 mlc_revisit_busy(bool in_haste);

/* Tries again what was refused before this stamp, up to which all writers have been tried. */
extern int64 mlc_revisit_refused(MlcStamp tried);

#endif							/* MLC_FLUSHER_REVISIT_H */
