/*-------------------------------------------------------------------------
 *
 * writeback/site/pause.h
 *	  Holds back the sessions that keep taking a batch's rows, so that it gets them all.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_SITE_PAUSE_H
#define MLC_SITE_PAUSE_H

#include "postgres.h"

#include "nodes/plannodes.h"

/* From _PG_init. */
extern void mlc_pause_init(void);

/* A set of tables is the OR of these.  It may seem to include other shared tables. */
extern uint64 mlc_pause_bit(Oid relid);

/*
 * For the flusher: the sessions that now wait for its rows are rivals for a minute.  It
 * neither allocates memory nor raises an error.
 */
extern void mlc_pause_note_rivals(void);

/* For the flusher.  The pause ends by itself after so many ms. */
extern void mlc_pause_begin(uint64 tables, bool upserts, int ms);
extern void mlc_pause_end(void);

/* Before a statement that writes or locks rows: a rival sleeps while one of its tables is paused. */
extern void mlc_pause_observe(const PlannedStmt *statement);

#endif							/* MLC_SITE_PAUSE_H */
