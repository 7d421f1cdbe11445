/*-------------------------------------------------------------------------
 *
 * base/process.h
 *	  How the background workers of a database are started and connected.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_BASE_PROCESS_H
#define MLC_BASE_PROCESS_H

#include "postgres.h"

#include "postmaster/bgworker.h"

/* Begins the detail of a finding; what is lost without the worker follows. */
#define MLC_NO_WORKER "All worker slots are in use. "

/* The launcher's question whether a worker is wanted.  It keeps one for each. */
typedef struct MlcDemand
{
	int			number;			/* of its entry in shared memory */
	bool		runs;			/* then no other is started */
	bool		ended;			/* since the last round */
	Oid			dbid;			/* given if the entry is a relay's; else the
								 * answer may set it */
	uint64		work;			/* the answer may set it: if it has changed
								 * since the last start, there is no delay */
} MlcDemand;

typedef enum MlcWant
{
	MLC_WANT_NONE,
	MLC_WANT_AFTER_DELAY,		/* the restart delay of its kind */
	MLC_WANT_NOW
} MlcWant;

/*
 * Registers a worker whose backend_type is type.  False: max_worker_processes
 * leaves no room.  Unless handle is NULL it receives a handle in
 * TopMemoryContext (NULL on failure), and the caller's latch is set when the
 * worker starts and ends.
 */
extern bool mlc_process_start(const char *type, const char *function, Oid dbid,
							  Datum arg, BackgroundWorkerHandle **handle);

/* Reports at elevel, with 53400, that a worker could not start, and what that means. */
extern void mlc_process_report_lack(int elevel, const char *type, Oid dbid, const char *effect, const char *advice);

/* The line to type for more worker processes than there are, and than needed. */
extern char *mlc_process_advice(int needed);

/* Has the worker not ended yet?  If it has, the handle is freed and cleared. */
extern bool mlc_process_runs(BackgroundWorkerHandle **handle);

/*
 * Begins a worker: installs the signal handlers, pins the settings that are
 * meant for sessions, and connects (InvalidOid: to the shared catalogs only).
 */
extern void mlc_process_connect(Oid dbid);

/* Only the first of these. */
extern void mlc_process_handle_signals(void);

/* Reads the configuration again if SIGHUP has come, and returns whether it did. */
extern bool mlc_process_reload(void);

/* The same, after a switch to a memory context that each call empties. */
extern bool mlc_process_next_turn(void);

/* Inside or outside a transaction. */
extern bool mlc_process_database_exists(Oid dbid);

/*
 * Is the database being copied, renamed, moved or dropped?  Such a command
 * waits five seconds for everybody to leave it, and lets nobody connect.
 */
extern bool mlc_process_is_unwelcome(Oid dbid);

/* Stops STATEMENT_TIMEOUT, and forgets a cancellation that it has caused too late. */
extern void mlc_process_stop_timer(void);

/* Sleeps for ms, or until the latch is set, and handles interrupts. */
extern void mlc_process_nap(long ms);

#endif							/* MLC_BASE_PROCESS_H */
