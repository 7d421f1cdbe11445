/*-------------------------------------------------------------------------
 *
 * writeback/site/compare_worker.h
 *	  The workers "mlcache site auditor", and who starts them.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_SITE_COMPARE_WORKER_H
#define MLC_SITE_COMPARE_WORKER_H

#include "postgres.h"

#include "writeback/site/compare.h"

/*
 * For a session: has a worker run the comparison, and calls its report here.  Raises
 * the worker's error, or 53400 if no worker process is free.  An error here ends it.
 */
extern void mlc_compare_in_worker(MlcComparison *comparison);

/*
 * For the flusher, each second, with SPI and mlc_site_lock().  Starts the workers that
 * are due and reports what audits have found.  Returns the seconds for which batches
 * must be kept for open questions.
 */
extern int	mlc_compare_tend(void);

extern PGDLLEXPORT void mlc_compare_call_main(Datum arg);
extern PGDLLEXPORT void mlc_compare_due_main(Datum arg);
extern PGDLLEXPORT void mlc_compare_answer_main(Datum arg);

/* Has every shared table audited, since this site or another is new.  Needs mlc_site_lock(). */
extern void mlc_compare_want_all(void);

#endif							/* MLC_SITE_COMPARE_WORKER_H */
