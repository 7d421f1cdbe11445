/*-------------------------------------------------------------------------
 *
 * redis/wire.h
 *	  The inside of a connection, for this room only.
 *
 * From the bottom: wire.c waits and moves bytes; conn.c lays out commands and takes
 * replies; connect.c reaches one address; sentinel.c finds that address; open.c
 * drives those two.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_REDIS_WIRE_H
#define MLC_REDIS_WIRE_H

#include "postgres.h"

#include <hiredis/hiredis.h>

#include "datatype/timestamp.h"
#include "port/atomics.h"
#include "redis/hosts.h"
#include "redis/reply.h"
#include "redis/url.h"
#include "shm/uncached.h"
#include "storage/latch.h"

/* How far opening has come. */
typedef enum MlcConnPhase
{
	MLC_PHASE_CLOSED,
	MLC_PHASE_SEARCH,			/* Sentinel is asked where the master is */
	MLC_PHASE_RESOLVE,			/* the name of the host is looked up */
	MLC_PHASE_CONNECT,
	MLC_PHASE_TLS,
	MLC_PHASE_LOGIN,
	MLC_PHASE_OPEN
} MlcConnPhase;

/* What the replies to a login answer, in this order. */
typedef enum MlcConnLogin
{
	MLC_LOGIN_AUTH,
	MLC_LOGIN_SELECT,
	MLC_LOGIN_PING,
	MLC_LOGIN_NAME,
	MLC_LOGIN_ROLE,				/* with Sentinel only */
	MLC_LOGIN_SLOTS,			/* in a cluster only */
	MLC_LOGIN_DONE
} MlcConnLogin;

typedef struct MlcSentinelAnswer
{
	char	   *host;
	int			port;
	uint64		epoch;			/* Sentinel's, of the failover that made it so */
} MlcSentinelAnswer;

/* A search for the master; see redis/sentinel.c. */
typedef struct MlcSearch
{
	MemoryContext context;
	MlcRedisOptions *options;
	int			number;			/* of the sentinel that is being asked */
	struct MlcConn *conn;		/* to it; NULL: all have been asked */
	bool		asked;			/* the answer is awaited, */
	TimestampTz asked_at;		/* since then */
	MlcSentinelAnswer first;	/* what the first of its two answers said */
	MlcSentinelAnswer best;		/* that anybody behind has named; host NULL:
								 * none */
	char		error[256];		/* of the last one that did not know */
	MlcRedisError error_kind;
} MlcSearch;

/* What a connection knows of its server, for redis/size.c.  It is kept across reconnections. */
typedef struct MlcSizes
{
	/* what the server's configuration says */
	TimestampTz asked_at;
	const char *setting;		/* the tightest one; NULL: none is known */
	size_t		configured;

	/* the largest value that has not been answered yet */
	size_t		sent;			/* 0: none above MLC_SIZE_SAFE */
	char		key[MLC_UNCACHED_KEY];

	/* what failures have shown */
	size_t		suspect;		/* a size that has failed once; 0: none */
	int			refusals;		/* 0: no limit has been learnt */
	size_t		learnt;
	TimestampTz learnt_at;
	char		reason[400];
} MlcSizes;

struct MlcConn
{
	MemoryContext context;
	MlcRedisOptions options;
	redisContext *redis;		/* NULL when closed */
	struct MlcTls *tls;			/* of redis; NULL: plain text */
	MlcConnPhase phase;
	int64		since;			/* opening: when this phase began, or a reply
								 * came */
	uint32		awaits;			/* opening: events on the socket */
	MlcConnLogin login;			/* the reply that comes next */
	bool		dead;			/* I/O failed: only replies read are left */
	int			pending;		/* replies owed */
	MlcReplyScan scan;			/* of the next reply */
	char	   *out;			/* commands not yet sent; malloc */
	size_t		out_size;
	size_t		out_start;
	size_t		out_end;
	WaitEventSet *waits;		/* latch, postmaster, socket; made when needed */
	int			waits_socket;	/* position of the socket in it */
	uint32		waits_events;	/* what it waits for on the socket */
	Latch	   *waits_latch;
	int			trust;			/* that mlc_wire_look() pays; 0: it does not */
	unsigned int slept;			/* replies that it was not asked for since */
	MlcSearch  *search;			/* for the master; NULL but in its phase */
	struct MlcConn *announcer;	/* of redis/switchover.c; NULL: none */
	int64		subscribe_at;	/* mlc_clock_ms() before which none is sought */
	pgsocket	resolver;		/* in MLC_PHASE_RESOLVE: see redis/resolve.h */
	char		untried[MLC_ADDRESSES_LEN]; /* addresses of the host's name */
	pg_atomic_uint64 *epoch_now;	/* Sentinel's or the address's; or NULL */
	uint64		epoch;			/* of the master that this one was made to */
	uint64		address;		/* a hash; 0 with Sentinel */
	bool		stays;			/* see mlc_endpoint_stay() */
	bool		may_be_loading; /* see mlc_connect_allow_loading() */
	const char *role;			/* in its name; NULL: that of the process */
	MlcSizes	sizes;			/* of the values that the server takes */
	MlcRedisError error_kind;	/* see mlc_conn_error_kind() */
	int			sqlstate;		/* of error */
	char		error[256];
	char		where[128];		/* for messages: host:port or path */
	MemoryContextCallback on_reset;
};

/* Keeps the first error of a connection; later ones follow from it. */
extern void mlc_wire_set_error(struct MlcConn *conn, MlcRedisError kind, int sqlstate,
							   const char *fmt,...) pg_attribute_printf(4, 5);

/* Names the server in messages after what the options now say. */
extern void mlc_wire_set_where(struct MlcConn *conn);

/* What there is to wait on; PGINVALID_SOCKET when closed. */
extern pgsocket mlc_wire_socket(struct MlcConn *conn);

/* The wait event set is made for one socket, and must go with it. */
extern void mlc_wire_forget_waits(struct MlcConn *conn);

/* Waits once, up to timeout ms: WL_LATCH_SET, socket events, or 0. */
extern uint32 mlc_wire_wait_once(struct MlcConn *conn, uint32 events, long timeout);

/*
 * Waits until the socket is ready for one of events, or timeout ms have
 * passed since start: false.  May throw on an interrupt.
 */
extern bool mlc_wire_wait(struct MlcConn *conn, uint32 events, int64 start,
						  int timeout);

/* Writes what the socket takes.  False: dead. */
extern bool mlc_wire_write(struct MlcConn *conn);

/* Reads what has arrived, within reason.  False: dead. */
extern bool mlc_wire_read(struct MlcConn *conn);

/* Looks for input for as long as going to sleep and waking up would take. */
extern void mlc_wire_look(struct MlcConn *conn);

#endif							/* MLC_REDIS_WIRE_H */
