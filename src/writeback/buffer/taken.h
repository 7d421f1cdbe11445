/*-------------------------------------------------------------------------
 *
 * writeback/buffer/taken.h
 *	  How many changes each buffer in Redis was seen to have taken.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_BUFFER_TAKEN_H
#define MLC_BUFFER_TAKEN_H

#include "postgres.h"

/* From _PG_init. */
extern void mlc_taken_init(void);

/* Notes a total of this database's buffer, and returns the highest so far. */
extern int64 mlc_taken_raise(const char *id, int64 total);

#endif							/* MLC_BUFFER_TAKEN_H */
