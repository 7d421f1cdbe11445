/*-------------------------------------------------------------------------
 *
 * planted.c
 *	  Mistakes that test/sanitizers/run must find, in a session or in a worker.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "fmgr.h"
#include "miscadmin.h"
#include "postmaster/bgworker.h"
#include "utils/builtins.h"

PG_MODULE_MAGIC;

PG_FUNCTION_INFO_V1(plant);
PGDLLEXPORT void planted_main(Datum arg);

static void
make_mistake(const char *kind)
{
	/* No sentinel fits behind a chunk whose size is a power of two. */
	int			size = strcmp(kind, "write_past_full") == 0 ? 16 : 10;
	char	   *chunk = palloc0(size);
	volatile int number = PG_INT32_MAX;

	if (strcmp(kind, "write_past") == 0 || strcmp(kind, "write_past_full") == 0)
		chunk[size] = 1;
	else if (strcmp(kind, "read_past") == 0)
		number = (unsigned char) chunk[size];
	else if (strcmp(kind, "server_writes_past") == 0)
		pg_ltoa(number, chunk);
	else if (strcmp(kind, "overflow") == 0)
		number = number + size;
	Assert(strcmp(kind, "assertion") != 0);
	pfree(chunk);
	if (strcmp(kind, "read_freed") == 0)
		number = (unsigned char) chunk[0];
}

void
planted_main(Datum arg)
{
	make_mistake(MyBgworkerEntry->bgw_extra);
}

/* plant(kind cstring, in_worker bool) returns when the mistake is made. */
Datum
plant(PG_FUNCTION_ARGS)
{
	BackgroundWorker worker = {
		.bgw_name = "planted",
		.bgw_flags = BGWORKER_SHMEM_ACCESS,
		.bgw_start_time = BgWorkerStart_RecoveryFinished,
		.bgw_restart_time = BGW_NEVER_RESTART,
		.bgw_library_name = "planted",
		.bgw_function_name = "planted_main",
		.bgw_notify_pid = MyProcPid
	};
	BackgroundWorkerHandle *handle;

	strlcpy(worker.bgw_extra, PG_GETARG_CSTRING(0), BGW_EXTRALEN);
	if (!PG_GETARG_BOOL(1))
		make_mistake(worker.bgw_extra);
	else if (RegisterDynamicBackgroundWorker(&worker, &handle))
		WaitForBackgroundWorkerShutdown(handle);
	else
		elog(ERROR, "could not start a worker");
	PG_RETURN_VOID();
}
