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

#include "access/xlogdefs.h"
#include "lib/stringinfo.h"
#include "delivery/remote/login.h"

typedef struct MlcWalStream
{
	MlcLogin   *conn;
	char		slot[NAMEDATALEN];	/* "" until there is one */
	char	   *tables;			/* wal2json's filter; NULL until it has
								 * started */
	pgsocket	socket;
	int			sender;			/* the pid of its WAL sender */
	char	   *buffer;			/* libpq's, with the last message */
	XLogRecPtr	received;
} MlcWalStream;

typedef struct MlcPrimaryState
{
	XLogRecPtr	end_of_wal;
	int			encoding;
	bool		has_slot;
} MlcPrimaryState;

/* Why a stream does not keep up. */
typedef struct MlcHindrance
{
	const char *reason;			/* a sentence */
	const char *advice;
	Oid			table;			/* for whose lock, or that of an index, it
								 * waits; or InvalidOid */
	List	   *holders;		/* xids (as Oids) that keep it waiting */
} MlcHindrance;

/* Here, asker is an ordinary connection.  This raises an error with the fix if the server must not be followed. */
extern MlcPrimaryState mlc_walstream_inspect(MlcLogin *asker, const char *slot);

/* Connects, and begins to make the slot.  That waits for the transactions that are writing on the primary. */
extern void mlc_walstream_open(MlcWalStream *stream, const char *conninfo);

/* Returns whether the slot was made within timeout ms.  Raises an error with the fix if it cannot be. */
extern bool mlc_walstream_await_slot(MlcWalStream *stream, int timeout);

/* Starts the stream for these tables, or goes on with them and leaves no gap. */
extern void mlc_walstream_select(MlcWalStream *stream, MlcLogin *asker, const char *conninfo, const char *tables);

extern MlcHindrance mlc_walstream_hindrance(const MlcWalStream *stream, MlcLogin *asker);

/* The next message, which is valid until the next call.  False: none has come. */
extern bool mlc_walstream_next(MlcWalStream *stream, char **message, int *len);

/* Lets the primary release WAL.  With ping it also says how far it has decoded. */
extern void mlc_walstream_confirm(MlcWalStream *stream, bool ping);

/* Those of a list of xids (as Oids) whose end a new snapshot on the primary does not see. */
extern List *mlc_walstream_unfinished(MlcLogin *asker, List *xids);

#endif							/* MLC_REMOTE_STREAM_H */
