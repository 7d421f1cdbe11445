/*-------------------------------------------------------------------------
 *
 * refill/scan.h
 *	  Lists the keys of a rule's rows, a few blocks at a time.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_REFILL_SCAN_H
#define MLC_REFILL_SCAN_H

#include "postgres.h"

#include "rule/rule.h"
#include "storage/block.h"

typedef struct MlcKeyScan
{
	List	   *tables;			/* Oids of those that are not done */
	Oid			file;			/* of the first, when its scan began */
	BlockNumber next;
	BlockNumber end;
	int64		rows;			/* seen so far */
	int64		estimate;		/* of all rows; 0: not known */
} MlcKeyScan;

/* Both need a transaction, lock tables in it, and allocate in the current context. */
extern void mlc_scan_begin(MlcKeyScan *scan, MlcRule *rule);

/* Returns about so many keys (C strings), or fewer.  The scan is over when tables is NIL. */
extern List *mlc_scan_next(MlcKeyScan *scan, MlcRule *rule, int wanted);

#endif							/* MLC_REFILL_SCAN_H */
