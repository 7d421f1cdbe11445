/*-------------------------------------------------------------------------
 *
 * redis/size.h
 *	  How large a value a Redis takes.
 *
 * Whoever sends a value asks mlc_size_fits(), announces it with mlc_size_sent(),
 * and later tells whether the server has answered.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_REDIS_SIZE_H
#define MLC_REDIS_SIZE_H

#include "postgres.h"

#include "redis/conn.h"

/* Every server takes so many bytes: Redis allows no limit below 1 MB. */
#define MLC_SIZE_SAFE (512 * 1024)

/*
 * May this value be sent?  If not, health() is told why.  For a value above
 * MLC_SIZE_SAFE this may wait for the server, over a second connection.
 */
extern bool mlc_size_fits(MlcConn *conn, const char *key, uint32 keylen,
						  const char *value, size_t len);
extern void mlc_size_sent(MlcConn *conn, const char *key, uint32 keylen,
						  size_t len);

/* Everything was answered, or has failed for a reason other than its size. */
extern void mlc_size_answered(MlcConn *conn);

/* Could the size of a value be the cause of this reply? */
extern bool mlc_size_may_be_refusal(const MlcReply *reply);

/* The exchange has failed, and the caller will try again. */
extern void mlc_size_failed(MlcConn *conn, const char *reason);

/*
 * For a caller that will not try again: does this reply, or the loss of the
 * connection (NULL), mean that a large value was refused?  If so the connection
 * is opened anew, and no more replies are owed.
 */
extern bool mlc_size_was_refused(MlcConn *conn, const MlcReply *reply);

/* The ms that the server may take, beyond its timeout, for what was sent. */
extern int	mlc_size_patience(MlcConn *conn);

#endif							/* MLC_REDIS_SIZE_H */
