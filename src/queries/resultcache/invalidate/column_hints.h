/*-------------------------------------------------------------------------
 *
 * queries/resultcache/invalidate/column_hints.h
 *	  Which columns of a table entries read, and which they search by.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_INVALIDATE_COLUMN_HINTS_H
#define MLC_INVALIDATE_COLUMN_HINTS_H

#include "postgres.h"

/* Nothing here throws.  Each tag must have the bits of MLC_READTAG_HINTED. */

/* Requests shared memory.  From _PG_init only. */
extern void mlc_hints_init(void);

/* Notes that an entry which is stored or looked up depends on these columns of the tag. */
extern void mlc_hints_note(uint64 tag, uint64 columns);

/* Returns the columns that have been noted for the tag lately, or 0. */
extern uint64 mlc_hints_read(uint64 tag);

/* Ages the hint and returns its columns.  For a writer that is about to process a row. */
extern uint64 mlc_hints_use(uint64 tag);

/* Removes columns from the hint, when no entry that depends on them is left. */
extern void mlc_hints_drop(uint64 tag, uint64 columns);

#endif							/* MLC_INVALIDATE_COLUMN_HINTS_H */
