/*-------------------------------------------------------------------------
 *
 * writeback/site/busy.h
 *	  Remembers the rows that this site keeps writing.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_SITE_BUSY_H
#define MLC_SITE_BUSY_H

#include "postgres.h"

#include "lib/stringinfo.h"

/* Counts writes of a row.  key is as in MlcSiteRow. */
extern void mlc_busy_note(Oid relid, const StringInfoData *key, int64 writes);

/* Was the row written more than once, and within a minute before this mlc_clock_ms()? */
extern bool mlc_busy_at(Oid relid, const StringInfoData *key, int64 now);

#endif							/* MLC_SITE_BUSY_H */
