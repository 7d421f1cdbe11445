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
#include "base/list.h"
#include "base/process.h"
#include "delivery/deliver/purge.h"
#include "delivery/deliver/tenure.h"
#include "launch/farewell.h"
#include "miscadmin.h"
#include "redis/calls_state.h"
#include "redis/script.h"
#include "redis/visit.h"
#include "delivery/relay/upkeep.h"
#include "shm/trouble.h"
#include "tcop/tcopprot.h"
#include "utils/builtins.h"
#include "utils/memutils.h"
#include "utils/resowner.h"

#define PATIENCE 5000			/* ms that one server may keep the others
								 * waiting */

/* ---- one server ---- */

/* Returns NULL, or what went wrong. */
static const char *
leave_target(const MlcDestinationKind *kind, MlcTarget *target, bool empty)
{
	char	   *error;
	MlcReply   *reply;

	if (!mlc_conn_open(target->conn))
		return mlc_conn_error(target->conn);
	if (!mlc_script_ensure(target->conn, &error))
		return error;
	if (kind->recall_state && !kind->recall_state(target))
		return target->stat->error;
	reply = mlc_call_ask(target->conn,
						 mlc_call_leave(target->server->ns, mlc_claim_visit(target->tenure->visit), "close"));
	if (reply == NULL)
		return mlc_conn_error(target->conn);

	/* a replica serves nobody, and holds what its master holds */
	if (reply->type == MLC_REPLY_ERROR)
		return reply->error == MLC_REDIS_READONLY ? NULL : reply->str;
	return !empty || mlc_purge_depart(target) ? NULL : target->stat->error;
}

static const char *
leave_server(MlcVisit *visit, MlcServer *server, bool empty)
{
	const MlcDestinationKind *kind = mlc_upkeep_kind_of(server);
	MlcDestination *destination;
	const char *wrong;

	server->options.connect_timeout = Min(server->options.connect_timeout, PATIENCE);
	server->options.timeout = Min(server->options.timeout, PATIENCE);
	destination = mlc_destination_create(kind, server,
										 AllocSetContextCreate(TopMemoryContext, "mlcache farewell",
															   ALLOCSET_DEFAULT_SIZES));
	wrong = kind->discover ? kind->discover(destination) : NULL;
	foreach_ptr(MlcTarget, target, destination->unsure ? NIL : destination->targets)
	{
		const char *result;

		target->tenure->visit = visit->id;
		if ((result = leave_target(kind, target, empty)) != NULL)
			wrong = pstrdup(result);
	}
	mlc_destination_destroy(destination);
	return wrong;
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
		mlc_tenure_settle(visit, server->name);
	else if (wrong && mlc_visit_server(visit) != NULL &&
			 mlc_trouble_report(visit->dbid, MLC_FINDING_OLD_REDIS_NOT_CLEARED, server->name,
								psprintf("mlcache no longer uses this server's former Redis, but has not emptied it yet. Applications that still read there may get old rows. %s",
										 wrong),
								psprintf("If it is gone for good: SELECT mlcache.forget_server(%s);",
										 quote_literal_cstr(server->name))))
	{
		MlcRelayShared *relay = mlc_segment_relay(visit->dbid, false);

		if (relay)
			relay->needs_monitor = true;
		ereport(LOG,
				(errmsg("mlcache: the Redis that server \"%s\" of database %u has left will be cleared when it answers",
						server->name, visit->dbid),
				 errdetail("%s", wrong)));
	}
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
	mlc_trouble_clear(MyDatabaseId, MLC_FINDING_OLD_REDIS_NOT_CLEARED, name);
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
	mlc_segment_stand_in();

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
look_for_work(void)
{
	uint64		sum = 0;
	ListCell   *lc;

	foreach(lc, mlc_visit_list(InvalidOid))
	{
		MlcVisit   *visit = lfirst(lc);
		bool		orphan = visit->state != MLC_VISIT_LEFT && !mlc_process_database_exists(visit->dbid);

		if (orphan && visit->state == MLC_VISIT_REFUSED)
			mlc_visit_remove(visit);
		else if (orphan)
			mlc_visit_set_state(visit, MLC_VISIT_LEFT);
		if (mlc_visit_is_over(visit))
			sum += visit->id + visit->state;
	}
	return sum;
}

MlcWant
mlc_farewell_wanted(MlcDemand *demand)
{
	if (demand->runs)
		return MLC_WANT_NONE;
	demand->work = look_for_work();
	return demand->work == 0 || MLC_FAULT_SKIP("farewell") ? MLC_WANT_NONE : MLC_WANT_AFTER_DELAY;
}
