/*-------------------------------------------------------------------------
 *
 * delivery/deliver/delayed.h
 *	  The queues of deletions that are repeated after a delay.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DELIVER_DELAYED_H
#define MLC_DELIVER_DELAYED_H

#include "postgres.h"

#include "delivery/deliver/destination.h"

/* May the pattern match keys of the action "delete", and none of an unconfirmed rule, which could be logins? */
extern bool mlc_delayed_repeats_pattern(Oid server, const char *glob);

/* Spells the purge of a rule, or a pattern: the name of its scope, a zero, and any parts that it has. */
extern StringInfo mlc_delayed_spell_purge(const MlcBatchEvent *purge);

/*
 * These queue the repetition of keys, each of which ends with a zero, or of a purge in that spelling.
 * Their commits lie between before and end.
 */
extern void mlc_delayed_add_keys(MlcDestination *destination, MlcVersion before, XLogRecPtr end, const StringInfoData *keys);
extern void mlc_delayed_add_purge(MlcDestination *destination, MlcVersion before, XLogRecPtr end, const StringInfoData *purge);

/* Call it after each look of settle.c. */
extern void mlc_delayed_note_settled(MlcDestination *destination);

/* Sends the deletions that are due, if the destination is idle.  Never waits. */
extern void mlc_delayed_run(MlcDestination *destination);

/* The ms until that has something to do for any destination, but no more than limit. */
extern long mlc_delayed_timeout(long limit);

/* Do the deletions that wait for a delay take more than mlcache.relay_work_mem? */
extern bool mlc_delayed_is_full(void);

/*
 * Up to where the applied commits have had all their deletions.  Invalid while a purge is to come for keys
 * of unknown commits.  with_held: deletions count too that wait for a standby or an older transaction.
 */
extern XLogRecPtr mlc_delayed_done(XLogRecPtr applied, bool with_held);

#endif							/* MLC_DELIVER_DELAYED_H */
