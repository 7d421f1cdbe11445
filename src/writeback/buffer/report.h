/*-------------------------------------------------------------------------
 *
 * writeback/buffer/report.h
 *	  What health() and stat_writers are told about the buffers in Redis.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_BUFFER_REPORT_H
#define MLC_BUFFER_REPORT_H

#include "postgres.h"

#include "redis/calls_buffer.h"
#include "redis/server.h"

/* Publishes what a buffer has just said of itself. */
extern void mlc_buffer_report(const MlcBufferState *state);

/* Asks a Redis over an open connection, and publishes that.  In a transaction. */
extern void mlc_buffer_look(MlcConn *conn, const MlcServer *server);

/* So many changes that were taken will not reach their tables. */
extern void mlc_buffer_report_lost(const char *writer, int64 changes);

/* Another process of Redis has the buffer now.  seen_at may be 0. */
extern void mlc_buffer_report_replaced(const char *writer, TimestampTz seen_at);

/* Why the buffer cannot be emptied; NULL: it can again. */
extern void mlc_buffer_report_stuck(const char *writer, const char *why);

/* No server leads to the buffer any more, and it could not be emptied. */
extern void mlc_buffer_report_left(const char *writer);

#endif							/* MLC_BUFFER_REPORT_H */
