/*-------------------------------------------------------------------------
 *
 * read/publisher.h
 *	  Bounds of reads on a logical subscriber, which are meant as of its publisher.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_READ_PUBLISHER_H
#define MLC_READ_PUBLISHER_H

#include "postgres.h"

#include "datatype/timestamp.h"
#include "read/read.h"

/*
 * Is the text a position such as "0/16B3748", and no version of this server?  Raises
 * 22P02 if it is one, but no single publisher feeds cached tables here.
 */
extern bool mlc_publisher_parse(const char *text, XLogRecPtr *position);

/* Waits until end, or for 0 without a limit, that all commits up to there are visible here. */
extern bool mlc_publisher_await(XLogRecPtr position, TimestampTz end);

/*
 * Turns the bound's age, and the position unless it is invalid, into a bound on what this
 * server has committed.  Raises 55000 if the subscriptions do not get there within
 * mlcache.synchronous_apply_timeout, since the rows are too old then as well.
 */
extern void mlc_publisher_bind(MlcBound *bound, XLogRecPtr position);

/*
 * Raises 55000 if a subscription has stopped that writes the rows behind one of these keys.  Without
 * reads, as for a query, any cached table counts.  The bound may be NULL.
 */
extern void mlc_publisher_require_running(const MlcRead *reads, int n, const MlcBound *bound);

#endif							/* MLC_READ_PUBLISHER_H */
