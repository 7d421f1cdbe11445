/*-------------------------------------------------------------------------
 *
 * invalidate/column_hints.h
 *	  Which columns of a table entries read, and which they search by.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_INVALIDATE_COLUMN_HINTS_H
#define MLC_INVALIDATE_COLUMN_HINTS_H

#include "postgres.h"

/* Nothing here throws.  The names are those with MLC_READTAG_HINTED. */

/* From _PG_init only. */
extern void mlc_hints_init(void);

/* An entry that is stored or looked up carries this tag. */
extern void mlc_hints_note(uint64 name, uint64 columns);

/* The columns that such entries have had lately. */
extern uint64 mlc_hints_read(uint64 name);

/* The same for a writer that is about to spend time on a row for their sake. */
extern uint64 mlc_hints_use(uint64 name);

/* No entry with these columns is left. */
extern void mlc_hints_drop(uint64 name, uint64 columns);

#endif							/* MLC_INVALIDATE_COLUMN_HINTS_H */
