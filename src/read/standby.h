/*-------------------------------------------------------------------------
 *
 * read/standby.h
 *	  Asking Redis from a standby, which holds copies and loads strong keys.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_READ_STANDBY_H
#define MLC_READ_STANDBY_H

#include "postgres.h"

#include "read/read.h"


/*
 * Stands in for mlc_ask() during recovery.  Gives the reads their tickets of L1,
 * and tries for mlcache.standby_wait to turn misses of strong keys into hits.
 */
extern void mlc_standby_ask(MlcRead *reads, int n, const char *token,
							const MlcBound *bound);

#endif							/* MLC_READ_STANDBY_H */
