/*-------------------------------------------------------------------------
 *
 * queries/report/view.h
 *	  Whether a session has seen more than the caches show.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_QUERIES_REPORT_VIEW_H
#define MLC_QUERIES_REPORT_VIEW_H

#include "postgres.h"

#include "executor/execdesc.h"

/* Reports begin, perhaps in the middle of a session. */
extern void mlc_view_begin(void);

/* What the session does, at any depth. */
extern void mlc_view_starting(const QueryDesc *query);
extern void mlc_view_ending(const QueryDesc *query);
extern void mlc_view_utility(const Node *statement);
extern void mlc_view_failed(void);
extern void mlc_view_before_commit(void);

/*
 * These take the status of ReadyForQuery.  The first tells whether the client has learned
 * of commits that the caches may lack, and forgets a transaction that is over.
 */
extern bool mlc_view_settle(char status);
extern bool mlc_view_is_own(char status);

/* Has it ever run LISTEN? */
extern bool mlc_view_listens;

#endif							/* MLC_QUERIES_REPORT_VIEW_H */
