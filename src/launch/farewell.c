/*-------------------------------------------------------------------------
 *
 * launch/farewell.c
 *	  The worker that disarms and empties Redis servers that have been left.
 *
 * It works from the records of redis/visit and connects to no database.  So it may
 * wait for a dead server without holding up a relay, and it goes on after the
 * extension or the database is gone.  It tries each record once and exits; the
 * launcher starts it again for as long as records remain.
 *
 * Redis acts only if the visit is still the last one there.  Whoever has come
 * since, by whatever url, is left alone.
 *
 * Locks: none.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/fault.h"
#include "base/process.h"
#include "cluster/group.h"
#include "deliver/purge.h"
#include "launch/farewell.h"
#include "miscadmin.h"
#include "postmaster/bgworker.h"
#include "redis/calls_state.h"
#include "redis/script.h"
#include "redis/visit.h"
#include "relay/relay.h"
#include "shm/trouble.h"
#include "tcop/tcopprot.h"
#include "utils/builtins.h"
#include "utils/memutils.h"
#include "utils/resowner.h"

#define TRY_AGAIN 2000			/* ms */
#define INSIST 30000			/* ms until a repeated try displaces a monitor */
#define PATIENCE 5000			/* ms that one server may keep the others
								 * waiting */

static const MlcTroubleKind unreached = {.name = "old Redis not cleared",.lifetime = 60};

/* ---- one server ---- */

/* A master of a cluster forgets where the state is when it restarts. */
static const char *
find_state(MlcTarget *target)
{
	char	   *glob = psprintf("mlc:state:{*}%s", target->ns);
	const char *cursor = "0";
	MlcReply   *reply = mlc_call_ask(target->conn, mlc_call_placed(target->ns));

	if (reply && reply->type == MLC_REPLY_STRING && reply->len > 0)
		return NULL;
	do
	{
		MlcReply   *names;

		reply = mlc_command_simple(target->conn, "SCAN", cursor, "MATCH", glob,
								   "COUNT", "1000", NULL);
		if (reply == NULL || reply->type != MLC_REPLY_ARRAY || reply->nelements != 2 ||
			reply->elements[0]->type != MLC_REPLY_STRING)
			return "It could not be searched for the state.";
		cursor = reply->elements[0]->str;
		names = reply->elements[1];
		if (names->nelements > 0 && names->elements[0]->type == MLC_REPLY_STRING &&
			sscanf(names->elements[0]->str, "mlc:state:{%11[0-9]", target->tag) == 1)
			return mlc_target_call(target, mlc_call_place(target->ns, target->tag)) ?
				NULL : target->stat->error;
	} while (strcmp(cursor, "0") != 0);
	return NULL;
}

/* Returns NULL, or what went wrong. */
static const char *
leave_target(MlcTarget *target, bool empty)
{
	char	   *error;
	const char *wrong;
	MlcReply   *reply;

	if (!mlc_conn_open(target->conn))
		return mlc_conn_error(target->conn);
	if (!mlc_script_ensure(target->conn, &error))
		return error;
	if (target->group && (wrong = find_state(target)) != NULL)
		return wrong;
	reply = mlc_call_ask(target->conn,
						 mlc_call_leave(target->ns, mlc_claim_visit(target->tenure.visit), "close"));
	if (reply == NULL)
		return mlc_conn_error(target->conn);

	/* a replica serves nobody, and holds what its master holds */
	if (reply->type == MLC_REPLY_ERROR)
		return strncmp(reply->str, "READONLY", 8) == 0 ? NULL : reply->str;
	return !empty || mlc_purge_depart(target, NULL) ? NULL : target->stat->error;
}

/* node: of a cluster, or NULL. */
static const char *
leave_node(MlcVisit *visit, MlcServer *server, MlcNode *node, bool empty)
{
	MlcGroup	group = {.context = CurrentMemoryContext,.server = server};
	MlcTargetStat stat = {0};
	MlcTarget  *target = mlc_target_create_member(node ? &group : NULL, server,
												  CurrentMemoryContext, 0, &stat);
	const char *wrong;

	if (node)
		mlc_target_set_node(target, node);
	target->tenure.visit = visit->id;
	wrong = leave_target(target, empty);
	if (wrong)
		wrong = pstrdup(wrong);
	mlc_target_destroy(target);
	return wrong;
}

static const char *
leave_server(MlcVisit *visit, MlcServer *server, bool empty)
{
	const char *wrong = NULL;
	MlcClusterMap *map;
	char	   *error;

	server->options.connect_timeout = Min(server->options.connect_timeout, PATIENCE);
	server->options.timeout = Min(server->options.timeout, PATIENCE);
	if (server->options.nseeds == 0)
		return leave_node(visit, server, NULL, empty);
	map = mlc_cluster_find(&server->options, NULL, NULL, &error);
	if (map == NULL)
		return error;
	for (int i = 0; i < map->nnodes; i++)
	{
		const char *result = leave_node(visit, server, &map->nodes[i], empty);

		if (result)
			wrong = result;
	}
	return wrong;
}

void
mlc_farewell_settle(const MlcVisit *visit, const char *name)
{
	mlc_visit_remove(visit);
	mlc_trouble_clear(visit->dbid, &unreached, name);
}

/* Disarms the Redis of a record, and empties it if asked to.  True: done. */
static bool
leave(MlcVisit *visit, bool empty)
{
	MlcServer  *server = mlc_visit_server(visit);
	const char *wrong;

	if (server == NULL)
		return false;
	wrong = leave_server(visit, server, empty);
	if (wrong == NULL && empty)
		mlc_farewell_settle(visit, server->name);
	else if (wrong && mlc_visit_server(visit) != NULL &&
			 mlc_trouble_report(visit->dbid, &unreached, server->name,
								psprintf("The Redis that this server has left may still give old rows to applications that ask it. %s",
										 wrong),
								psprintf("If it is gone for good: SELECT mlcache.forget_server(%s);",
										 quote_literal_cstr(server->name))))
		ereport(LOG,
				(errmsg("mlcache: the Redis that server \"%s\" of database %u has left will be cleared when it answers",
						server->name, visit->dbid),
				 errdetail("%s", wrong)));
	return wrong == NULL;
}

int
mlc_farewell_forget(const char *name)
{
	int			forgotten = 0;
	ListCell   *lc;

	foreach(lc, mlc_visit_list(MyDatabaseId))
	{
		MlcVisit   *visit = lfirst(lc);
		MlcServer  *server = mlc_visit_is_over(visit) ? mlc_visit_server(visit) : NULL;

		if (server == NULL || strcmp(server->name, name) != 0)
			continue;
		mlc_visit_remove(visit);
		forgotten++;
	}
	mlc_trouble_clear(MyDatabaseId, &unreached, name);
	return forgotten;
}

/* ---- the worker ---- */

void
mlc_farewell_main(Datum arg)
{
	List	   *disarmed = NIL;
	ListCell   *lc;

	pqsignal(SIGTERM, die);
	BackgroundWorkerUnblockSignals();
	CreateAuxProcessResourceOwner();

	/* purges are the relay's code: this is a relay without targets */
	mlc_relay = palloc0(sizeof(MlcRelay));
	mlc_relay->context = mlc_relay->scratch = CurrentMemoryContext;
	mlc_relay->flight = mlc_batch_create(CurrentMemoryContext, "flight");

	/* to empty one takes long, so all are disarmed first */
	foreach(lc, mlc_visit_list(InvalidOid))
	{
		MlcVisit   *visit = lfirst(lc);

		if (mlc_visit_is_over(visit) && leave(visit, false) &&
			visit->state == MLC_VISIT_LEFT)
			disarmed = lappend(disarmed, visit);
	}
	foreach(lc, disarmed)
		(void) leave(lfirst(lc), true);
}

/* Returns a sum that changes with the work there is to do; 0: there is none. */
static uint64
look_for_work(bool (*database_exists) (Oid dbid))
{
	MemoryContext context = AllocSetContextCreate(TopMemoryContext, "mlcache visits",
												  ALLOCSET_SMALL_SIZES);
	MemoryContext old = MemoryContextSwitchTo(context);
	uint64		sum = 0;
	ListCell   *lc;

	foreach(lc, mlc_visit_list(InvalidOid))
	{
		MlcVisit   *visit = lfirst(lc);
		bool		orphan = visit->state != MLC_VISIT_LEFT && !database_exists(visit->dbid);

		MemoryContextSwitchTo(context);
		if (orphan && visit->state == MLC_VISIT_REFUSED)
			mlc_visit_remove(visit);
		else if (orphan)
			mlc_visit_set_state(visit, MLC_VISIT_LEFT);
		if (mlc_visit_is_over(visit))
			sum += visit->id + visit->state;
	}
	MemoryContextSwitchTo(old);
	MemoryContextDelete(context);
	return sum;
}

bool
mlc_farewell_tend(bool (*database_exists) (Oid dbid))
{
	static BackgroundWorkerHandle *handle = NULL;
	static uint64 tried = 0;
	static int64 retry_at = 0;
	BackgroundWorker worker = {
		.bgw_name = "mlcache farewell",
		.bgw_type = "mlcache farewell",
		.bgw_flags = BGWORKER_SHMEM_ACCESS,
		.bgw_start_time = BgWorkerStart_RecoveryFinished,
		.bgw_restart_time = BGW_NEVER_RESTART,
		.bgw_library_name = "mlcache",
		.bgw_function_name = "mlc_farewell_main",
		.bgw_notify_pid = MyProcPid
	};
	int64		now = mlc_grants_now();
	MemoryContext old;
	uint64		work;
	bool		started;

	if (mlc_process_runs(&handle))
		return true;
	work = look_for_work(database_exists);
	if (work == 0 || MLC_FAULT_SKIP("farewell") || (work == tried && now < retry_at))
		return true;
	old = MemoryContextSwitchTo(TopMemoryContext);
	started = RegisterDynamicBackgroundWorker(&worker, &handle);
	MemoryContextSwitchTo(old);
	if (!started)
	{
		(void) mlc_trouble_report(InvalidOid, &unreached, "max_worker_processes",
								  "No worker process is free to clear a Redis that was left.",
								  "Increase max_worker_processes and restart the server.");
		return work == tried && now < retry_at + INSIST;
	}
	mlc_trouble_clear(InvalidOid, &unreached, "max_worker_processes");
	tried = work;
	retry_at = now + TRY_AGAIN;
	return true;
}
