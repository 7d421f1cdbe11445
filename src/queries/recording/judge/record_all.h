/*-------------------------------------------------------------------------
 *
 * queries/recording/judge/record_all.h
 *	  Runs every statement under a recording, for test/pgsuite.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_JUDGE_RECORD_ALL_H
#define MLC_JUDGE_RECORD_ALL_H

#include "postgres.h"

#include "nodes/parsenodes.h"

#ifdef MLC_TEST_BUILD

/* Is every statement recorded? */
extern bool mlc_record_all;

/* Sets that.  From _PG_init only. */
extern void mlc_record_all_init(void);

/*
 * Opens a recording unless one is open.  Returns false outside a client's backend
 * or a live transaction.
 */
extern bool mlc_record_all_begin(void);

/* Before planning: opens a recording, and analyzes a SELECT as mlcache.query() would. */
extern void mlc_record_all_planning(Query *query);

/* At the end of a transaction: adds its trace to the session's totals. */
extern void mlc_record_all_end(void);

#else

#define mlc_record_all false
#define mlc_record_all_init() ((void) 0)
#define mlc_record_all_begin() false
#define mlc_record_all_planning(query) ((void) 0)
#define mlc_record_all_end() ((void) 0)

#endif							/* MLC_TEST_BUILD */

#endif							/* MLC_JUDGE_RECORD_ALL_H */
