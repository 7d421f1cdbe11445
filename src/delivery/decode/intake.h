/*-------------------------------------------------------------------------
 *
 * delivery/decode/intake.h
 *	  Collects decoded events until they may be sent.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DECODE_INTAKE_H
#define MLC_DECODE_INTAKE_H

#include "postgres.h"

#include "delivery/decode/batch.h"

struct ReorderBufferTXN;

/* Forgets all that was collected.  Called whenever the slot has been rewound. */
extern void mlc_intake_reset(void);

/* The batch that is being filled.  Whoever sends it leaves it empty. */
extern MlcBatch *mlc_intake_batch(void);

/* Every commit up to this has been decoded and is visible. */
extern MlcVersion mlc_intake_position(void);

/* No later event has been sent.  The parts of a large transaction go ahead of the position. */
extern MlcVersion mlc_intake_furthest(void);

/* The given position, or an earlier one while changes of weak rules wait. */
extern MlcVersion mlc_intake_limit(MlcVersion end);

/* ---- while a transaction is decoded ---- */

extern void mlc_intake_begin(const struct ReorderBufferTXN *txn, MlcVersion version);
extern void mlc_intake_commit(void);
extern void mlc_intake_roster(const char *keys, Size len);

/* Has the transaction purged the rule for its size?  Then its events are not needed. */
extern bool mlc_intake_is_outgrown(const MlcRule *rule);

/* The rule that the transaction must purge for its size now, or NULL. */
extern MlcRelayRule *mlc_intake_too_large(void);

/* Has the transaction had to leave out values that it took from old rows? */
extern bool mlc_intake_is_out_of_memory(void);

/* Purges a rule in place of all its keys and tags in this transaction. */
extern void mlc_intake_outgrow(MlcRelayRule *rule);

/* Adds an event.  True: the batch is full and visible, and is to be sent now. */
extern bool mlc_intake_add(const MlcEvent *event, const MlcRule *rule);

/* The version and commit time of the last transaction that began. */
extern MlcVersion mlc_intake_version(void);
extern TimestampTz mlc_intake_committed(void);

/* ---- between transactions ---- */

/* Must something be sent before more is decoded? */
extern bool mlc_intake_is_full(void);
extern bool mlc_intake_has_weak(void);

/* Waits until all that was decoded is visible, and moves the position there. */
extern void mlc_intake_advance(void);

/* Moves the changes of weak rules into the batch, if they are due or urgent. */
extern void mlc_intake_release_weak(bool urgent);

/* Adds what was counted to the statistics in shared memory. */
extern void mlc_intake_report(void);

#endif							/* MLC_DECODE_INTAKE_H */
