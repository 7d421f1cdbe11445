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

/*
 * Registers a worker whose backend_type is type.  False: max_worker_processes
 * leaves no room.  Unless handle is NULL it receives a handle in
 * TopMemoryContext (NULL on failure), and the caller's latch is set when the
 * worker starts and ends.
 */
extern bool mlc_process_start(const char *type, const char *function, Oid dbid,
							  Datum arg, BackgroundWorkerHandle **handle);

/* Has the worker not ended yet?  If it has, the handle is freed and cleared. */
extern bool mlc_process_runs(BackgroundWorkerHandle **handle);

/*
 * Begins a worker: installs the signal handlers, pins the settings that are
 * meant for sessions, and connects (InvalidOid: to the shared catalogs only).
 */
extern void mlc_process_connect(Oid dbid);

/*
 * Is the database being copied, renamed, moved or dropped?  Such a command
 * waits five seconds for everybody to leave it, and lets nobody connect.
 */
extern bool mlc_process_is_unwelcome(Oid dbid);

/* Sleeps for ms, or until the latch is set, and handles interrupts. */
extern void mlc_process_nap(long ms);

#endif							/* MLC_BASE_PROCESS_H */
