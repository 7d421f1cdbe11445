/*-------------------------------------------------------------------------
 *
 * delivery/relay/confirm.h
 *	  Lets the slot go of WAL that no target needs any more.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_RELAY_CONFIRM_H
#define MLC_RELAY_CONFIRM_H

#include "postgres.h"

#include "access/xlogdefs.h"

/*
 * What all targets that the slot is held for know to be applied; InvalidXLogRecPtr
 * while one is away.  Gives up those for which it holds too much.
 */
extern XLogRecPtr mlc_confirm_lowest(void);

/* Notes that position, and confirms the one that is old enough, if it is time. */
extern void mlc_confirm_run(void);

#endif							/* MLC_RELAY_CONFIRM_H */
