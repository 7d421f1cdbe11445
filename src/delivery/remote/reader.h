/*-------------------------------------------------------------------------
 *
 * delivery/remote/reader.h
 *	  The worker "mlcache reader": deletes the keys of rows that change on a primary.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_REMOTE_READER_H
#define MLC_REMOTE_READER_H

#include "postgres.h"

#include "fmgr.h"

/* The argument is the number of its MlcUpstream. */
extern PGDLLEXPORT void mlc_reader_main(Datum arg);

#endif							/* MLC_REMOTE_READER_H */
