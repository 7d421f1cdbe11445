/*-------------------------------------------------------------------------
 *
 * lock/followers.h
 *	  Makes a session's lock wait for the near caches that follow the stream.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_LOCK_FOLLOWERS_H
#define MLC_LOCK_FOLLOWERS_H

#include "postgres.h"

#include "access/xlogdefs.h"

/*
 * Returns when no near cache serves a copy that lacks a commit up to lsn.  Those commits
 * must be delivered, or behind a barrier.
 */
extern void mlc_followers_await(XLogRecPtr lsn);

#endif							/* MLC_LOCK_FOLLOWERS_H */
