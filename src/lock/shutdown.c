/*-------------------------------------------------------------------------
 *
 * lock/shutdown.c
 *	  Releases locks in Redis when the server shuts down.
 *
 * A promoted standby must leave the old primary's locks to their ttl, so only that one can release them.
 * The keeper is stopped together with the sessions, and cannot do it for them.  So each
 * session that ends in a shutdown tells Redis itself, and the keeper tells it what it was
 * given before.  Nobody waits for another process.
 *
 * Locks: none of its own.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "lock/remote.h"
#include "lock/shutdown.h"
#include "miscadmin.h"
#include "storage/fd.h"
#include "utils/pidfile.h"

#define PATIENCE 2000			/* ms for each answer of Redis */

/* The postmaster notes this before it signals anybody.  The signal is that of pg_terminate_backend(). */
static bool
server_is_stopping(void)
{
	FILE	   *file = AllocateFile("postmaster.pid", "r");
	char		line[MAXPGPATH + 2];
	int			number = 0;

	if (file == NULL)
		return false;
	while (number < LOCK_FILE_LINE_PM_STATUS && fgets(line, sizeof(line), file) != NULL)
		number++;
	FreeFile(file);
	return number == LOCK_FILE_LINE_PM_STATUS && strncmp(line, PM_STATUS_STOPPING, strlen(PM_STATUS_STOPPING)) == 0;
}

void
mlc_shutdown_release(bool of_all)
{
	List	   *ended;
	MlcLockErrand *errands;

	if (mlc_registry_ended(of_all) == NIL || !server_is_stopping())
		return;
	AbortOutOfAnyTransaction();
	StartTransactionCommand();
	ended = mlc_registry_ended(of_all);
	errands = palloc(sizeof(MlcLockErrand) * list_length(ended));
	for (int i = 0; i < list_length(ended); i++)
		errands[i] = *(MlcLockErrand *) list_nth(ended, i);
	mlc_remote_run_within(errands, list_length(ended), PATIENCE);
	CommitTransactionCommand();
}
