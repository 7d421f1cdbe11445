/*-------------------------------------------------------------------------
 *
 * delivery/relay/agenda.h
 *	  What the relay does beside its batches, and when.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_RELAY_AGENDA_H
#define MLC_RELAY_AGENDA_H

#include "postgres.h"

/* Does what needs idle targets.  Call it when replies have been read, before anything is sent. */
extern void mlc_agenda_between_batches(void);

/* Sends the rest, behind the turn's batch.  behind: more WAL waits to be decoded. */
extern void mlc_agenda_end_turn(bool behind);

/* The ms until the next deadline; 0 if there is work now. */
extern long mlc_agenda_timeout(void);

#endif							/* MLC_RELAY_AGENDA_H */
