/*-------------------------------------------------------------------------
 *
 * queries/report/loads.h
 *	  Records a statement for the loads that a comment at its end names.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_QUERIES_REPORT_LOADS_H
#define MLC_QUERIES_REPORT_LOADS_H

#include "postgres.h"

#include "executor/execdesc.h"
#include "lib/stringinfo.h"
#include "nodes/parsenodes.h"

/* A statement has been analyzed, or its plan has run.  Those of functions are passed over. */
extern void mlc_loads_analyzed(const char *text, const Query *query);
extern void mlc_loads_ran(const QueryDesc *query);

/* The session takes in a change of the catalogs. */
extern void mlc_loads_invalidated(void);

/* There will be no answer. */
extern void mlc_loads_forget(void);

/* Ends the round trip.  Returns what to tell the client, or NULL. */
extern StringInfo mlc_loads_answer(void);

#endif							/* MLC_QUERIES_REPORT_LOADS_H */
