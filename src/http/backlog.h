/*-------------------------------------------------------------------------
 *
 * http/backlog.h
 *	  Surrogate keys that wait to be purged, each once, oldest first.
 *
 * A backlog goes by a clock of its owner's choice: a position in WAL, or the
 * time.  A key is due at some reading of it, and only a purge that begins then
 * or later counts.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_HTTP_BACKLOG_H
#define MLC_HTTP_BACKLOG_H

#include "postgres.h"

#include "http/provider.h"
#include "lib/ilist.h"
#include "utils/hsearch.h"

typedef struct MlcBacklog
{
	HTAB	   *keys;
	dlist_head	order;
	int			page_keys;		/* how many are those of recorded pages */
	int			offered;		/* so many of the first are being purged, */
	uint64		offered_at;		/* since this reading */
	uint64		offered_mark;	/* the highest of their marks */
} MlcBacklog;

/* Its memory belongs to the current context. */
extern void mlc_backlog_init(MlcBacklog *backlog);

/*
 * Adds a key; NULL stands for all pages, and replaces the keys that wait.  So
 * does any key past the limit.  The keys of recorded pages are counted apart, and
 * past the limit MLC_PAGE_PREFIX replaces only them.  A key keeps the highest mark
 * that it is given.
 */
extern void mlc_backlog_add(MlcBacklog *backlog, const char *key, uint64 now,
							uint64 due, uint64 mark, int limit);
extern bool mlc_backlog_is_due(MlcBacklog *backlog, uint64 now);

/*
 * Returns copies of due keys, at most so many and so many bytes, or NIL for all
 * pages.  Something must be due.  They stay until mlc_backlog_done().
 */
extern List *mlc_backlog_offer(MlcBacklog *backlog, uint64 now, int most, int most_bytes);
extern void mlc_backlog_done(MlcBacklog *backlog);

/* The reading up to which everything that was due has been purged. */
extern uint64 mlc_backlog_settled(MlcBacklog *backlog, uint64 now);

/* For how many ms the oldest key has been waiting; 0 if there is none. */
extern double mlc_backlog_age(MlcBacklog *backlog);

/* Do all pages wait? */
extern bool mlc_backlog_has_all(MlcBacklog *backlog);

/* The clock is set back to this reading.  A purge that is under way counts for nothing. */
extern void mlc_backlog_rewind(MlcBacklog *backlog, uint64 now);

/* The keys that wait, as strings that the backlog owns.  "" stands for all pages. */
extern List *mlc_backlog_list(MlcBacklog *backlog);

/* Takes a key out, if it waits.  None may be on offer. */
extern void mlc_backlog_remove(MlcBacklog *backlog, const char *key);

#endif							/* MLC_HTTP_BACKLOG_H */
