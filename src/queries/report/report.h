/*-------------------------------------------------------------------------
 *
 * queries/report/report.h
 *	  Tells a client that has asked for it the state of its session.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_QUERIES_REPORT_REPORT_H
#define MLC_QUERIES_REPORT_REPORT_H

#include "postgres.h"

#include "nodes/parsenodes.h"

/* Has the client asked?  The other files of this room are called only then. */
extern bool mlc_reporting;

/* Defines mlcache.report, by which it asks. */
extern void mlc_report_init(void);

/* Sees each SET of a client, since a pooler asks by one. */
extern void mlc_report_set(VariableSetStmt *set);

#endif							/* MLC_QUERIES_REPORT_REPORT_H */
