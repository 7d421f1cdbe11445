/*-------------------------------------------------------------------------
 *
 * redis/calls_buffer.h
 *	  Calls of lua/merge_*.lua: the buffers of write-back.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_REDIS_CALLS_BUFFER_H
#define MLC_REDIS_CALLS_BUFFER_H

#include "postgres.h"

#include "redis/calls.h"

/* The name of a buffer's head, in the current context.  slot is -1 outside a cluster. */
extern char *mlc_call_buffer_head(const char *ns, int slot);

/* The elements of what mlc_buffer_find answers. */
enum
{
	MLC_HEAD_ID, MLC_HEAD_LINEAGE, MLC_HEAD_DONE, MLC_HEAD_DONE_TOTAL, MLC_HEAD_REMEMBERED
};

static inline MlcCall *
mlc_call_buffer_find(const char *head, const char *ns, const char *holder)
{
	return mlc_call("mlc_buffer_find", "[ssiii", "s;ss", head, ns, holder);
}

static inline MlcCall *
mlc_call_buffer_hand_over(const char *id, int64 total)
{
	return mlc_call("mlc_buffer_hand_over", "[", "sl", id, total);
}

typedef struct MlcBufferAdoption
{
	const char *holder;
	const char *token;
	const char *id;
	const char *lineage;
	const char *writer;
	int64		applied;		/* the last batch that PostgreSQL has */
	int64		total;			/* changes that the buffer is known to have
								 * taken */
	MlcVersion	now;
	List	   *columns;		/* see mlc_describe_columns() */
} MlcBufferAdoption;

static inline MlcCall *
mlc_call_buffer_adopt(const char *head, const char *ns, const MlcBufferAdoption *a)
{
	return mlc_call("mlc_buffer_adopt", "[", "s;ssssssllvL", head, ns, a->holder, a->token,
					a->id, a->lineage, a->writer, a->applied, a->total, a->now, a->columns);
}

typedef struct MlcBufferStep
{
	const char *action;			/* "look", "seal" or "erase" */
	int64		done;			/* the last batch that is committed, */
	MlcVersion	done_at;		/* no later than this */
	MlcVersion	now;
	MlcVersion	standbys;		/* what all of them have */
	int			window;			/* ms */
	int			max_keys;		/* 0: it is to take no changes */
	int64		max_bytes;
	int64		skew;			/* microseconds that Redis' clock is behind */
} MlcBufferStep;

static inline MlcCall *
mlc_call_buffer_step(const char *head, const char *token, const MlcBufferStep *s)
{
	return mlc_call("mlc_buffer_step", "[", "s;sslvvvddll", head, token, s->action, s->done,
					s->done_at, s->now, s->standbys, s->window, s->max_keys, s->max_bytes,
					s->skew);
}

/* With the token "", the keys no longer wait. */
static inline MlcCall *
mlc_call_buffer_waiting(const char *head, const char *token, List *keys)
{
	return mlc_call("mlc_buffer_waiting", "[", "s;sL", head, token, keys);
}

static inline MlcCall *
mlc_call_buffer_state(const char *ns, const char *holder)
{
	return mlc_call("mlc_buffer_state", "[", "ss", ns, holder);
}

/* What the last two answer.  A total counts changes since the buffer was made. */
typedef struct MlcBufferState
{
	const char *writer;
	const char *id;
	int64		time;			/* microseconds since 1970 */
	int64		total;			/* before the open batch */
	int64		open;			/* changes in the open batch */
	int64		keys;			/* that are not in their tables yet */
	int64		oldest;			/* the stamp of the first such change, or 0 */
	int64		percent;		/* of its room that is used */
	bool		evicts;			/* maxmemory-policy is allkeys-something */
	int64		batch;			/* the first that waits; 0: none */
	int64		batch_changes;
	int64		batch_total;
	int64		kept;			/* bytes of batches that are committed */
} MlcBufferState;

/* False if the reply, which may be NULL, tells of no buffer. */
extern bool mlc_call_read_buffer(const MlcReply *reply, MlcBufferState *state);

static inline MlcCall *
mlc_call_pending(const MlcArgs *keys, const char *ns)
{
	return mlc_call("mlc_pending", "[", "A;s", keys, ns);
}

typedef struct MlcPendingOperand
{
	const char *writer;
	int64		key;			/* its place in the call, from 0 */
	int64		batch;			/* 0: no operand, but the caches may be behind */
	MlcReply   *column;
	MlcReply   *value;
	int64		stamp;
} MlcPendingOperand;

/* What mlc_pending has answered, as a list of these; NIL for an error. */
extern List *mlc_call_read_pending(const MlcReply *reply);

#endif							/* MLC_REDIS_CALLS_BUFFER_H */
