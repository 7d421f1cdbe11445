/*-------------------------------------------------------------------------
 *
 * writeback/buffer/drain.h
 *	  One buffer in Redis: adopting it, and bringing its batches into the tables.
 *
 * For the flusher, outside a transaction.  Trouble with Redis makes these functions
 * return false, with the reason in the buffer.  Errors of PostgreSQL are raised, and
 * the next call goes on from where things then stand.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_BUFFER_DRAIN_H
#define MLC_BUFFER_DRAIN_H

#include "postgres.h"

#include "access/xlogdefs.h"
#include "writeback/buffer/waiting.h"
#include "redis/cluster.h"
#include "redis/server.h"

#define MLC_BUFFER_ID_LEN 16

/* What is to be done with the changes that a buffer has taken. */
typedef enum MlcDrainTask
{
	MLC_DRAIN_NONE,
	MLC_DRAIN_RIPE,				/* apply them, unless waiting saves writes */
	MLC_DRAIN_ALL
} MlcDrainTask;

typedef struct MlcBuffer
{
	/* where it is, and what it is to take: set by buffer/writer */
	MemoryContext context;		/* of the next four */
	MlcServer  *server;
	MlcNode		node;			/* in a cluster */
	MlcConn    *conn;
	List	   *columns;		/* see mlc_describe_columns(); NIL: none */
	int			slot;			/* -1 outside a cluster */
	bool		wanted;			/* a server with merge rules leads here */
	bool		raised;			/* its last turn ended in an error */
	TimestampTz failing_since;	/* 0: it is not */
	int64		horizon;		/* all changes before this stamp are applied */

	/* which it is; "" while it cannot have taken a change */
	char		id[MLC_BUFFER_ID_LEN + 1];
	char		writer[2 * NAMEDATALEN];

	/* set by buffer/drain */
	bool		adopted;
	MlcWaiting *waiting;		/* while it is; below the context */
	char		master_host[256];	/* the last that Sentinel has named */
	int			master_port;
	char		token[MLC_BUFFER_ID_LEN + 1];
	int64		accounted;		/* changes that are applied or counted as lost */
	int64		done;			/* the last batch that is committed, */
	XLogRecPtr	done_at;		/* no later than this */
	int64		skew;			/* microseconds that Redis' clock is behind */
	bool		keeps;			/* Redis still has batches that are committed */
	int64		taken;			/* Redis' count of changes at the last turn */
	bool		postponed;		/* the last task did not apply its changes */
	TimestampTz seen_at;
	char		error[256];
} MlcBuffer;

/* Commits what mlc_transaction_begin() began, and stays in the memory context. */
extern void mlc_drain_commit(void);

/*
 * Sees to it that the buffer takes changes, and does the task.  all: the buffers
 * of this flusher.
 */
extern bool mlc_drain_tend(MlcBuffer *buffer, List *all, MlcDrainTask task);

/* Stops it from taking changes, applies what it has, and removes it from Redis. */
extern bool mlc_drain_leave(MlcBuffer *buffer);

#endif							/* MLC_BUFFER_DRAIN_H */
