/*-------------------------------------------------------------------------
 *
 * refill/job.c
 *	  The refill of one rule on one server.
 *
 * A job first leaves its token on every master that lacks rows, and then waits until
 * the relay has applied all that was committed by then.  So each purge either is over
 * before the scan begins, or removes the token, and the job begins again.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "audit/compare/recheck.h"
#include "base/list.h"
#include "base/subxact.h"
#include "base/wal.h"
#include "foreign/foreign.h"
#include "miscadmin.h"
#include "redis/calls_state.h"
#include "refill/job.h"
#include "refill/round.h"
#include "refill/scan.h"
#include "session/standing.h"
#include "shm/progress.h"
#include "shm/trouble.h"
#include "shm/uncached.h"
#include "utils/guc.h"
#include "utils/memutils.h"

#define FIRST_ROUND 64			/* rows */
#define LARGEST_ROUND 1024
#define MOST_PENDING 8192		/* keys, with those that wait for another try */
#define FIRST_BUDGET 10000		/* commands for measuring what Redis can evict */
#define BUDGET_PER_ROW 8		/* and so many more, about what a row costs */
#define RELAY_WAIT 100			/* ms, before other jobs get their turn */
#define LOCK_WAIT "20ms"		/* the same */

struct MlcRefill
{
	int32		rule;
	Oid			serverid;
	char		token[NAMEDATALEN];
	char	   *subject;		/* of its finding; NULL: the rule was not read */
	uint64		asked;			/* when Redis last said that it may go on */
	MemoryContext context;

	/* The rest begins anew with each scan, and lies in scan_context. */
	MemoryContext scan_context;
	XLogRecPtr	start;			/* to be applied first; invalid: it is */
	MlcKeyScan	scan;
	List	   *fresh;			/* keys that have not been tried */
	List	   *again;			/* and those that are to be tried again */
	int			size;			/* of the next round */
	int64		budget;			/* see MlcRefillRound */
	char	   *failure;		/* why the last row that failed did */
	MlcProgress *progress;
};

MlcRefill *
mlc_refill_create(int32 rule, Oid serverid)
{
	MemoryContext context = AllocSetContextCreate(TopMemoryContext, "mlcache refill", ALLOCSET_SMALL_SIZES);
	MlcRefill  *job = MemoryContextAllocZero(context, sizeof(MlcRefill));

	job->rule = rule;
	job->serverid = serverid;
	strlcpy(job->token, mlc_refill_new_token(), sizeof(job->token));
	job->context = context;
	return job;
}

void
mlc_refill_destroy(MlcRefill *job)
{
	mlc_progress_close(job->progress);
	MemoryContextDelete(job->context);
}

void
mlc_refill_forget_failures(void)
{
	mlc_trouble_clear(MyDatabaseId, MLC_FINDING_ROWS_NOT_REPLICATED, NULL);
}

static MlcRefillStep
fail(MlcRefill *job, const char *reason)
{
	const char *subject = job->subject ? job->subject : psprintf("rule %d", job->rule);

	if (mlc_trouble_report(MyDatabaseId, MLC_FINDING_ROWS_NOT_REPLICATED, subject,
						   psprintf("Some rows could not be loaded into Redis; they are tried again. %s", reason),
						   "SELECT * FROM mlcache.stat_progress;"))
		ereport(WARNING,
				(errcode(ERRCODE_EXTERNAL_ROUTINE_EXCEPTION),
				 errmsg("mlcache: could not replicate all rows of %s", subject),
				 errhint("SELECT * FROM mlcache.health();")));
	return MLC_REFILL_FAILED;
}

/* ---- is a refill needed? ---- */

static void
forget_scan(MlcRefill *job)
{
	if (job->scan_context)
		MemoryContextDelete(job->scan_context);
	job->scan_context = NULL;
	mlc_progress_close(job->progress);
	job->progress = NULL;
}

static void
begin_scan(MlcRefill *job, MlcRule *rule)
{
	MemoryContext context = AllocSetContextCreate(CurrentMemoryContext, "mlcache refill scan",
												  ALLOCSET_DEFAULT_SIZES);
	MemoryContext old = MemoryContextSwitchTo(context);

	mlc_scan_begin(&job->scan, rule);
	MemoryContextSwitchTo(old);
	MemoryContextSetParent(context, job->context);
	job->scan_context = context;
	job->fresh = job->again = NIL;
	job->size = FIRST_ROUND;
	job->budget = FIRST_BUDGET;
	job->failure = NULL;
	mlc_progress_close(job->progress);
	job->progress = mlc_progress_open("refill", rule->relid, job->scan.estimate);
}

/* What a master says of the job; see mlc_refill in Lua. */
static const char *
ask_master(MlcRefill *job, MlcLink *node, bool finished)
{
	MlcReply   *reply;

	if (!mlc_standing_open(node) || !mlc_link_drain(node))
		return "unarmed";
	reply = mlc_call_ask(node->conn, mlc_call_refill(node->ns, job->rule, job->token, finished));
	if (reply && reply->type == MLC_REPLY_STRING)
		return reply->str;

	/*
	 * An answer that was lost may have been "begun", so that is made to come
	 * again.
	 */
	strlcpy(job->token, mlc_refill_new_token(), sizeof(job->token));
	return "unarmed";
}

/* Asks all masters, and goes back to the first row if one of them says so. */
static MlcRefillStep
ask_masters(MlcRefill *job, MlcRule *rule, MlcLink *link, bool finished)
{
	MlcRefillStep step = MLC_REFILL_DONE;
	List	   *nodes = list_make1(link);

	if (mlc_link_is_whole(link))
	{
		mlc_link_moved(link);
		nodes = mlc_link_nodes(link);
	}
	foreach_ptr(MlcLink, node, nodes)
	{
		const char *answer = ask_master(job, node, finished);

		if (strcmp(answer, "unarmed") == 0)
			return MLC_REFILL_WAIT;
		if (strcmp(answer, "complete") != 0)
			step = MLC_REFILL_MORE;
		if (strcmp(answer, "begun") != 0)
			continue;
		finished = false;
		forget_scan(job);
		job->start = mlc_wal_insert_end();
		job->progress = mlc_progress_open("refill", rule->relid, 0);
	}
	return nodes == NIL ? MLC_REFILL_WAIT : step;
}

/* ---- rounds ---- */

static bool
is_finished(MlcRefill *job)
{
	return job->scan_context && job->scan.tables == NIL && job->fresh == NIL && job->again == NIL;
}

static void
scan_on(MlcRefill *job, MlcRule *rule)
{
	List	   *keys = mlc_scan_next(&job->scan, rule, job->size);
	MemoryContext old = MemoryContextSwitchTo(job->scan_context);

	foreach_ptr(char, key, keys)
		job->fresh = lappend(job->fresh, pstrdup(key));
	MemoryContextSwitchTo(old);
}

/* Settles the keys of a round, which are the first ones of a list.  Returns how many are over. */
static int
settle(MlcRefill *job, MlcRefillRound *round, List **source)
{
	MemoryContext old = MemoryContextSwitchTo(job->scan_context);
	int			over = 0;

	*source = list_delete_first_n(*source, round->nrows);
	for (int i = 0; i < round->nrows; i++)
	{
		char	   *key = unconstify(char *, round->rows[i].key);

		if (round->rows[i].outcome == MLC_ROW_AGAIN)
		{
			job->again = lappend(job->again, key);
			continue;
		}
		pfree(key);
		over++;
	}
	if (round->failure)
	{
		if (job->failure)
			pfree(job->failure);
		job->failure = pstrdup(round->failure);
	}
	MemoryContextSwitchTo(old);
	job->size = round->too_long ? Max(round->nrows / 4, 1) : Min(job->size * 2, LARGEST_ROUND);
	mlc_progress_set(job->progress, job->scan.rows - list_length(job->fresh) - list_length(job->again));
	return over;
}

/* Begins in a transaction, and ends that before it waits for the relay. */
static MlcRefillStep
run_round(MlcRefill *job, MlcRefillRound *round)
{
	MemoryContext context = CurrentMemoryContext;
	bool		may_scan = job->scan.tables != NIL && list_length(job->again) < MOST_PENDING;
	List	  **source;
	int			over;

	if (job->fresh == NIL && may_scan)
		scan_on(job, round->rule);
	source = job->fresh != NIL ? &job->fresh : &job->again;
	if (*source == NIL)
		return MLC_REFILL_MORE;
	round->rows = palloc0(sizeof(MlcRefillRow) * job->size);
	round->nrows = Min(list_length(*source), job->size);
	for (int i = 0; i < round->nrows; i++)
		round->rows[i].key = list_nth(*source, i);
	job->budget += BUDGET_PER_ROW * round->nrows;
	round->budget = &job->budget;
	mlc_refill_load(round);
	CommitTransactionCommand();
	MemoryContextSwitchTo(context);
	mlc_refill_store(round);
	mlc_refill_give_back(round);
	over = settle(job, round, source);

	/* A Redis that evicts may refuse some rows and take the next. */
	if (round->full || (round->refused && over == 0))
		return fail(job, "Redis is nearly full (maxmemory).");
	return over > 0 || round->too_long ? MLC_REFILL_MORE : MLC_REFILL_WAIT;
}

/* Reads the rule and finds the server.  False: one of them is gone. */
static bool
look_up(MlcRefill *job, MlcRefillRound *round)
{
	ForeignServer *server = GetForeignServerExtended(job->serverid, FSV_MISSING_OK);
	List	   *links = server ? mlc_link_all(1, &server->servername) : NIL;

	round->rule = mlc_rule_read(job->rule);
	if (round->rule == NULL || round->rule->action != MLC_OP_REPLICATE || links == NIL)
		return false;
	round->link = linitial(links);
	if (job->subject == NULL)
		job->subject = MemoryContextStrdup(job->context,
										   psprintf("%s on %s", round->rule->key, server->servername));
	return true;
}

/* Begins in a transaction, and may end it. */
static MlcRefillStep
take_step(MlcRefill *job, MlcRefillRound *round, uint64 asked)
{
	bool		finished = is_finished(job);

	if (!look_up(job, round))
		return MLC_REFILL_DONE;
	if (finished && job->failure && job->asked == asked)
		return fail(job, job->failure);
	if (finished || job->asked != asked)
	{
		MlcRefillStep step = ask_masters(job, round->rule, round->link, finished && !job->failure);

		if (step != MLC_REFILL_MORE)
			return step;
		job->asked = asked;
	}
	if (job->start != InvalidXLogRecPtr &&
		!mlc_recheck_wait_to_refill(job->serverid, job->start, RELAY_WAIT))
		return MLC_REFILL_WAIT;
	job->start = InvalidXLogRecPtr;
	if (job->scan_context == NULL)
		begin_scan(job, round->rule);
	return run_round(job, round);
}

static MlcRefillStep
after_error(MlcRefill *job, MlcRefillRound *round, ErrorData *error)
{
	mlc_refill_give_back(round);
	if (error->sqlerrcode == ERRCODE_LOCK_NOT_AVAILABLE || error->sqlerrcode == ERRCODE_QUERY_CANCELED ||
		error->sqlerrcode == ERRCODE_T_R_DEADLOCK_DETECTED)
		return MLC_REFILL_WAIT;
	return fail(job, mlc_uncached_explain(error));
}

typedef struct StepCall
{
	MlcRefill  *job;
	MlcRefillRound round;
	uint64		asked;
	MlcRefillStep step;
} StepCall;

static void
step_in_transaction(void *arg)
{
	StepCall   *call = arg;
	MemoryContext context = CurrentMemoryContext;

	StartTransactionCommand();
	XactReadOnly = true;
	(void) set_config_option("lock_timeout", LOCK_WAIT, PGC_SUSET, PGC_S_SESSION,
							 GUC_ACTION_LOCAL, true, 0, false);
	MemoryContextSwitchTo(context);
	call->step = take_step(call->job, &call->round, call->asked);
	if (IsTransactionState())
		CommitTransactionCommand();
}

MlcRefillStep
mlc_refill_step(MlcRefill *job, uint64 asked)
{
	StepCall	call = {.job = job,.asked = asked};
	ErrorData  *error = mlc_subxact_try_outside(step_in_transaction, &call);

	if (error)
		return after_error(job, &call.round, error);
	if (call.step == MLC_REFILL_DONE && job->subject)
		mlc_trouble_clear(MyDatabaseId, MLC_FINDING_ROWS_NOT_REPLICATED, job->subject);
	return call.step;
}
