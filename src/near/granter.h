/*-------------------------------------------------------------------------
 *
 * near/granter.h
 *	  The worker that grants holds for the relay and hears acknowledgements.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_NEAR_GRANTER_H
#define MLC_NEAR_GRANTER_H

#include "postgres.h"

/* For the launcher: starts those that are wanted.  False: one finds no process. */
extern bool mlc_granter_tend(void);

extern PGDLLEXPORT void mlc_granter_main(Datum arg);

#endif							/* MLC_NEAR_GRANTER_H */
