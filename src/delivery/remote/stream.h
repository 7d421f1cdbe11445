/*-------------------------------------------------------------------------
 *
 * delivery/remote/stream.h
 *	  A temporary slot on the primary, and the messages that come through it.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_REMOTE_STREAM_H
#define MLC_REMOTE_STREAM_H

#include "postgres.h"

#include "lib/stringinfo.h"
#include "delivery/remote/login.h"

typedef struct MlcWalStream
{
	WalReceiverConn *conn;
	char		slot[NAMEDATALEN];	/* "" until there is one */
	char	   *tables;			/* wal2json's filter; NULL until it has
								 * started */
	pgsocket	socket;
	XLogRecPtr	received;
} MlcWalStream;

typedef struct MlcPrimaryState
{
	XLogRecPtr	end_of_wal;
	int			encoding;
	bool		has_slot;
} MlcPrimaryState;

/* Raises an error with the fix if this server must not be followed. */
extern MlcPrimaryState mlc_walstream_inspect(WalReceiverConn *conn, const char *slot);

/* Could a slot be made?  Raises an error with the fix.  It waits for no transaction. */
extern void mlc_walstream_try_slot(WalReceiverConn *conn);

/* Makes the slot, which waits for the transactions that are writing on the primary. */
extern void mlc_walstream_make_slot(MlcWalStream *stream);

/* Starts the stream for these tables, or goes on with them and leaves no gap. */
extern void mlc_walstream_select(MlcWalStream *stream, const char *conninfo, const char *tables);

/* The next message, which is valid until the next call.  False: none has come. */
extern bool mlc_walstream_next(MlcWalStream *stream, char **message, int *len);

/* Lets the primary release WAL.  With ping it also says how far it has decoded. */
extern void mlc_walstream_confirm(MlcWalStream *stream, bool ping);

/* Those of a list of xids (as Oids) whose end a new snapshot on the primary does not see. */
extern List *mlc_walstream_unfinished(WalReceiverConn *conn, List *xids);

#endif							/* MLC_REMOTE_STREAM_H */
