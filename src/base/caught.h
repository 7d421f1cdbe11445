/*-------------------------------------------------------------------------
 *
 * base/caught.h
 *	  Notices the errors that a function catches while a value is loaded.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_BASE_CAUGHT_H
#define MLC_BASE_CAUGHT_H

#include "postgres.h"

typedef struct MlcCaught
{
	ErrorContextCallback callback;
	bool		seen;
} MlcCaught;

/*
 * Around a load.  The second is true if an error was raised, and so caught, that came of
 * something else than the rows: a lock timeout, say, or a missing table.  An error
 * that ends the load needs no call of it.
 */
extern void mlc_caught_begin(MlcCaught *caught);
extern bool mlc_caught_end(MlcCaught *caught);

#endif							/* MLC_BASE_CAUGHT_H */
