/*-------------------------------------------------------------------------
 *
 * base/activity.h
 *	  What pg_stat_activity shows of another process.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_BASE_ACTIVITY_H
#define MLC_BASE_ACTIVITY_H

#include "postgres.h"

#include "base/compat.h"
#include "pgstat.h"

/*
 * Returns the present status of a process, or NULL if it has ended.  The result lasts until the next call.
 * Each call copies the status of all processes, so call it seldom, and under no lock.
 */
static inline const PgBackendStatus *
mlc_activity_of(int pid)
{
	pgstat_clear_backend_activity_snapshot();
	for (int i = 1; i <= pgstat_fetch_stat_numbackends(); i++)
	{
		const PgBackendStatus *status = &pgstat_get_local_beentry_by_index(i)->backendStatus;

		if (status->st_procpid == pid)
			return status;
	}
	return NULL;
}

#endif							/* MLC_BASE_ACTIVITY_H */
