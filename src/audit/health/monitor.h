/*-------------------------------------------------------------------------
 *
 * audit/health/monitor.h
 *	  The worker "mlcache monitor" of one database: remembers how things went,
 *	  and raises alerts.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_AUDIT_MONITOR_H
#define MLC_AUDIT_MONITOR_H

#include "postgres.h"

extern PGDLLEXPORT void mlc_monitor_main(Datum arg);

#endif							/* MLC_AUDIT_MONITOR_H */
