/*-------------------------------------------------------------------------
 *
 * writeback/merge/probe.h
 *	  Looks up rows in the unique index of their key, to see what SQL cannot.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_MERGE_PROBE_H
#define MLC_MERGE_PROBE_H

#include "postgres.h"

#include "executor/tuptable.h"
#include "writeback/merge/table.h"
#include "utils/snapshot.h"

/* The indexes of a table or its partitions, open until the last call. */
typedef struct MlcProbe MlcProbe;

/* With held set, it covers only partitions in which others may hold rows. */
extern MlcProbe *mlc_probe_begin(const MlcMergeTable *table, bool held);

/* Does the snapshot see a row with these values of the key's columns? */
extern bool mlc_probe_sees(MlcProbe *probe, const Datum *keys, Snapshot snapshot);

/* Returns a copy of that row, laid out as its partition has it, or NULL. */
extern TupleTableSlot *mlc_probe_fetch(MlcProbe *probe, const Datum *keys, Snapshot snapshot);

/* Has it found an index for each partition? */
extern bool mlc_probe_is_complete(const MlcProbe *probe);

/* Another transaction that is inserting, changing or locking the row; invalid if there is none. */
extern TransactionId mlc_probe_holder(MlcProbe *probe, const Datum *keys);

/* The same for the header of one version of a row.  FOR KEY SHARE is in nobody's way. */
extern TransactionId mlc_probe_locker(HeapTupleHeader header);

extern void mlc_probe_end(MlcProbe *probe);

#endif							/* MLC_MERGE_PROBE_H */
