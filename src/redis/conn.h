/*-------------------------------------------------------------------------
 *
 * redis/conn.h
 *	  One connection to one Redis server: commands go out, replies come in.
 *	  hiredis does the protocol; this room does the waiting.  redis/open.h opens it.
 *
 * All waits go through the process latch (MyLatch): cancel and shutdown work
 * at any moment (CHECK_FOR_INTERRUPTS, which may throw).  Network trouble and
 * protocol trouble never throw: the functions return false or NULL, the
 * connection is closed, and mlc_conn_error() tells why, without a secret.
 * Usable from any process with a latch, in or outside a transaction.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_REDIS_CONN_H
#define MLC_REDIS_CONN_H

#include "postgres.h"

#include "redis/reply.h"
#include "redis/url.h"
#include "utils/timestamp.h"

typedef struct MlcConn MlcConn;

/* Creates a closed connection; options are copied.  Freed with context. */
extern MlcConn *mlc_conn_create(MemoryContext context,
								const MlcRedisOptions *options);

/* Has CLIENT LIST show this constant in place of the kind of the process. */
extern void mlc_conn_set_role(MlcConn *conn, const char *role);

typedef enum MlcConnOpening
{
	MLC_CONN_FAILED,
	MLC_CONN_OPENING,
	MLC_CONN_OPENED
} MlcConnOpening;

extern void mlc_conn_close(MlcConn *conn);
extern bool mlc_conn_is_open(MlcConn *conn);

/* False: the master that it is connected to is known to have been replaced. */
extern bool mlc_conn_is_current(MlcConn *conn);

/*
 * The last error, without secrets; "" if none.  It is the first one since the
 * connection was opened: the cause, not what followed from it.
 */
extern const char *mlc_conn_error(MlcConn *conn);

/* Its kind; without one, that of the last reply. */
extern MlcRedisError mlc_conn_error_kind(MlcConn *conn);

/*
 * Its errcode: 08001 not reachable, 08004 the server refused us (password,
 * database, loading, full), 08006 lost or silent, 08P01 not Redis' protocol.
 */
extern int	mlc_conn_sqlstate(MlcConn *conn);

/* The host it was made for, or Sentinel has named; NULL for a unix socket. */
extern const char *mlc_conn_host(MlcConn *conn);
extern int	mlc_conn_port(MlcConn *conn);

/* The number of its database in Redis. */
extern int	mlc_conn_database(MlcConn *conn);

/* For WaitEventSet / WaitLatchOrSocket; PGINVALID_SOCKET when closed. */
extern pgsocket mlc_conn_socket(MlcConn *conn);

/*
 * The peer has closed, sent what nobody asked for, or been replaced?  Never waits; true
 * means the connection has been closed here, too.  For idle connections; replies
 * that are owed are read.
 */
extern bool mlc_conn_check_closed(MlcConn *conn);

/* Appends one command to the output buffer; nothing is sent yet. */
extern void mlc_conn_append(MlcConn *conn, int argc, const char *const *argv,
							const size_t *argvlen);

/* For a subscriber: the next message counts as a reply that is owed. */
extern void mlc_conn_listen(MlcConn *conn);

/* Bytes not yet written; replies not yet read. */
extern size_t mlc_conn_unsent(MlcConn *conn);
extern int	mlc_conn_pending(MlcConn *conn);

/*
 * Writes what the socket takes now, reads what has arrived (so that neither
 * side's buffers can wedge a long pipeline), never waits.  False on failure.
 */
extern bool mlc_conn_push(MlcConn *conn);

/*
 * The same for who will ask for the replies: reads only where not all could be
 * written.
 */
extern bool mlc_conn_send(MlcConn *conn);

/* Reads what has arrived, and writes nothing.  False on failure. */
extern bool mlc_conn_receive(MlcConn *conn);

/*
 * The next reply, allocated in the current context, waiting up to
 * options.timeout ms of silence.  NULL: failed, the connection is closed.
 * Sends what is unsent meanwhile.  An error reply (-ERR ...) is a reply.
 */
extern MlcReply *mlc_conn_reply(MlcConn *conn);

/* The same for one that is of no interest, whatever it says.  False: failed. */
extern bool mlc_conn_skip(MlcConn *conn);

/*
 * Skips so many replies.  Skipping those that an earlier caller has left unread only after
 * the next commands are appended saves a round trip.
 */
extern bool mlc_conn_skip_many(MlcConn *conn, int count);

/* Is the next reply complete in the input buffer (so _reply won't wait)? */
extern bool mlc_conn_ready(MlcConn *conn);

/*
 * Waits until the socket can be read (or written, when something is unsent),
 * the latch is set, or options.timeout has passed.  False when not open.
 */
extern bool mlc_conn_wait(MlcConn *conn);

/* The same, but for so many ms at most. */
extern bool mlc_conn_wait_for(MlcConn *conn, int timeout);

#endif							/* MLC_REDIS_CONN_H */
