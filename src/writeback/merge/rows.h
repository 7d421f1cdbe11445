/*-------------------------------------------------------------------------
 *
 * writeback/merge/rows.h
 *	  The statements that write changes into a table.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_MERGE_ROWS_H
#define MLC_MERGE_ROWS_H

#include "postgres.h"

#include "writeback/merge/stamp.h"
#include "writeback/merge/value.h"

/* A change whose key and operands have been read. */
typedef struct MlcMergeRow
{
	MlcChange  *change;
	const char *key;			/* as the row spells it */
	Datum	   *keys;
	MlcMergeValue *values;
	Bitmapset  *columns;		/* which of the values are present */
	bool		only_update;	/* if it is missing, it is left waiting */

	/* set by the last write */
	bool		missing;
	MlcRemoval	removed;		/* if it is missing */
} MlcMergeRow;

extern MlcMergeRow *mlc_rows_read(const MlcMergeTable *table, MlcChange *change);

/*
 * Writes rows that have the same columns, as the current role and under these
 * settings (see writeback/merge/owner.h), and sets the
 * outcomes of their changes.  Unless wait is set, locked rows are left waiting.
 * Raises whatever the table raises; the outcomes then mean nothing.  With a NULL
 * writer it counts as plain SQL, and no stamp is looked at.
 */
extern void mlc_rows_write(const MlcMergeTable *table, const char *writer, List *rows, List *settings, bool wait);

#endif							/* MLC_MERGE_ROWS_H */
