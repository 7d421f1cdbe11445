/*-------------------------------------------------------------------------
 *
 * judge/record_all.h
 *	  Runs every statement under a recording, for test/pgsuite.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_JUDGE_RECORD_ALL_H
#define MLC_JUDGE_RECORD_ALL_H

#include "postgres.h"

#include "nodes/parsenodes.h"

/* Is it on?  Only in a test build. */
extern bool mlc_record_all;

/* Opens a recording unless one is open.  False if there can be none now. */
extern bool mlc_record_all_record(void);

/* Also judges a SELECT beforehand, as that of mlcache.query() is. */
extern void mlc_record_all_planning(Query *query);

extern void mlc_record_all_end(void);

#endif							/* MLC_JUDGE_RECORD_ALL_H */
