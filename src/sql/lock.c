/*-------------------------------------------------------------------------
 *
 * sql/lock.c
 *	  SQL: lock, get_locked, lock_acquire, lock_acquire_xact, lock_release, lock_renew,
 *	  lock_holders, lock_token, lock_namespace, lock_check, stat_get_locks.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "base/clock.h"
#include "base/interval.h"
#include "base/timelimit.h"
#include "catalog/pg_type.h"
#include "fmgr.h"
#include "funcapi.h"
#include "lock/barrier.h"
#include "lock/fence.h"
#include "lock/lock.h"
#include "lock/pair.h"
#include "lock/remote.h"
#include "lock/rival.h"
#include "miscadmin.h"
#include "read/canonical.h"
#include "read/free.h"
#include "rule/match.h"
#include "rule/spi.h"
#include "shm/segment.h"
#include "shm/stats.h"
#include "utils/acl.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/timestamp.h"
#include "utils/tuplestore.h"

PG_FUNCTION_INFO_V1(mlc_sql_lock);
PG_FUNCTION_INFO_V1(mlc_sql_get_locked);
PG_FUNCTION_INFO_V1(mlc_sql_lock_acquire);
PG_FUNCTION_INFO_V1(mlc_sql_lock_acquire_xact);
PG_FUNCTION_INFO_V1(mlc_sql_lock_release);
PG_FUNCTION_INFO_V1(mlc_sql_lock_renew);
PG_FUNCTION_INFO_V1(mlc_sql_lock_holders);
PG_FUNCTION_INFO_V1(mlc_sql_lock_token);
PG_FUNCTION_INFO_V1(mlc_sql_lock_namespace);
PG_FUNCTION_INFO_V1(mlc_sql_lock_check);
PG_FUNCTION_INFO_V1(mlc_stat_get_locks);

#define MAX_TTL ((int64) 86400 * 1000)	/* ms */

/* The keeper locks the tables of tokens now and then, which must not fail a short wait. */
#define MIN_FENCE_WAIT 250		/* ms */

static char *
need_name(FunctionCallInfo fcinfo, int n)
{
	text	   *name;

	if (PG_ARGISNULL(n))
		ereport(ERROR,
				(errcode(ERRCODE_NULL_VALUE_NOT_ALLOWED),
				 errmsg("the name of a lock must not be NULL")));
	name = PG_GETARG_TEXT_PP(n);
	return text_to_cstring(name);
}

/* An interval argument as ms, min to a day. */
static int64
need_ms(FunctionCallInfo fcinfo, int n, const char *what, int64 min)
{
	int64		ms;

	if (PG_ARGISNULL(n))
		ereport(ERROR,
				(errcode(ERRCODE_NULL_VALUE_NOT_ALLOWED),
				 errmsg("%s must not be NULL", what)));
	ms = mlc_interval_ms(PG_GETARG_INTERVAL_P(n));
	if (ms < min || ms > MAX_TTL)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("%s is out of range", what),
				 errdetail("The value must be from %lld ms to one day.",
						   (long long) min)));
	return ms;
}

/* The arguments ttl, wait and shared begin at position n. */
static MlcLockRequest
read_request(FunctionCallInfo fcinfo, const char *name, int n, bool xact)
{
	MlcLockRequest request = {.name = name,.xact = xact};

	request.ttl = need_ms(fcinfo, n, "ttl", 100);
	request.wait = need_ms(fcinfo, n + 1, "wait", 0);
	request.shared = !PG_ARGISNULL(n + 2) && PG_GETARG_BOOL(n + 2);
	return request;
}

static void
count_lock(uint64 start_ns)
{
	if (mlc_segment_my_relay() == NULL)
		(void) mlc_segment_claim(MyDatabaseId); /* the counters go by it */
	mlc_stats_since(MLC_TIME_LOCK, start_ns);
}

static Datum
acquire(FunctionCallInfo fcinfo, bool xact)
{
	MlcLockRequest request = read_request(fcinfo, need_name(fcinfo, 0), 1, xact);
	uint64		start = mlc_clock_ns();
	int64		token = mlc_lock_acquire(&request);

	if (token == 0)
		PG_RETURN_NULL();
	count_lock(start);
	PG_RETURN_INT64(token);
}

/*
 * Returns the one text that a query selects, or NULL.  As a statement of its own, the query gets
 * a new snapshot, and needs the caller's privileges on the function that it calls.
 */
static text *
select_text(const char *query, int nargs, Oid *types, Datum *values)
{
	Datum		result;
	bool		isnull;

	SPI_connect();
	if (SPI_execute_plan(mlc_spi_plan(query, nargs, types), values, NULL, false, 0) != SPI_OK_SELECT)
		elog(ERROR, "could not run \"%s\"", query);
	result = SPI_getbinval(SPI_tuptable->vals[0], SPI_tuptable->tupdesc, 1, &isnull);
	result = isnull ? (Datum) 0 : SPI_datumTransfer(result, false, -1);
	SPI_finish();
	return (text *) DatumGetPointer(result);
}

static void
check_token(void *arg)
{
	const MlcNamedToken *held = arg;
	Oid			types[] = {TEXTOID, INT8OID};
	Datum		values[] = {CStringGetTextDatum(held->name), Int64GetDatum(held->token)};

	(void) select_text("SELECT mlcache.fence_check($1, $2)::pg_catalog.text", lengthof(types), types, values);
}

/*
 * A caller that held the name before may write with its token, and fence_guard() checks that under
 * the alias.  So the alias' newer token is recorded only if the name's is outdated there anyway.
 */
static void
check_alias(void *arg)
{
	const MlcNamedToken *tokens = arg;
	MlcNamedToken alias = tokens[1];

	if (tokens[0].token < alias.token && !mlc_rival_has_newer(alias.name, tokens[0].token))
		alias.token = tokens[0].token;
	check_token(&alias);
}

static void
report_busy(const char *name, const char *busy, Datum wait)
{
	ereport(ERROR,
			(errcode(ERRCODE_LOCK_NOT_AVAILABLE),
			 errmsg("lock \"%s\" was not free within %s", name, DatumGetCString(DirectFunctionCall1(interval_out, wait))),
			 busy ? errhint("SELECT * FROM mlcache.lock_holders(%s);", quote_literal_cstr(busy)) :
			 errdetail("An earlier holder has called mlcache.fence_check(), and its transaction is still open.")));
}

/* A holder that has stalled past its ttl keeps the check waiting, so that counts against the wait too. */
static void
check_until(void (*check) (void *arg), MlcNamedToken *tokens, TimestampTz deadline, Datum wait)
{
	TimestampTz earliest = TimestampTzPlusMilliseconds(GetCurrentTimestamp(), MIN_FENCE_WAIT);

	/* Each error is raised at once, which saves a subtransaction and its ID. */
	MlcTimeLimit limit = {.deadline = Max(deadline, earliest),.only_waits = true,.is_pure = true};
	ErrorData  *error = mlc_timelimit_catch(&limit, check, tokens);

	if (limit.has_expired)
		report_busy(tokens[0].name, NULL, wait);
	if (error)
		ReThrowError(error);
}

/* Takes a transaction's lock, and its alias unless that is NULL.  Returns the lock's checked token. */
static int64
lock_and_check(FunctionCallInfo fcinfo, int n, const char *name, const char *alias)
{
	MlcLockRequest request = read_request(fcinfo, name, n, true);
	Datum		wait = PG_GETARG_DATUM(n + 1);
	TimestampTz deadline = TimestampTzPlusMilliseconds(GetCurrentTimestamp(), request.wait);
	uint64		start = mlc_clock_ns();
	MlcNamedToken tokens[2] = {{.name = name}};
	const char *busy = NULL;

	if (alias)
		busy = mlc_pair_acquire(&request, alias, tokens);
	else if ((tokens[0].token = mlc_lock_acquire(&request)) == 0)
		busy = name;
	if (busy)
		report_busy(name, busy, wait);
	count_lock(start);
	check_until(check_token, tokens, deadline, wait);
	if (alias)
		check_until(check_alias, tokens, deadline, wait);
	return tokens[0].token;
}

static void
require_read_committed(void)
{
	if (IsolationUsesXactSnapshot())
		ereport(ERROR,
				(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
				 errmsg("mlcache.lock() and mlcache.get_locked() need READ COMMITTED"),
				 errdetail("At a higher isolation level, the snapshot is taken before the lock is granted, so it may not show what the previous holder committed."),
				 errhint("Call mlcache.lock_acquire() before BEGIN, and then mlcache.fence_check().")));
}

/* mlcache.lock(name, ttl, wait, shared): the token. */
Datum
mlc_sql_lock(PG_FUNCTION_ARGS)
{
	require_read_committed();
	PG_RETURN_INT64(lock_and_check(fcinfo, 1, need_name(fcinfo, 0), NULL));
}

/* mlcache.get_locked(key, lock, ttl, wait, shared): the value, or NULL. */
Datum
mlc_sql_get_locked(PG_FUNCTION_ARGS)
{
	bool		locks_key = PG_ARGISNULL(1);
	Oid			type = TEXTOID;
	Datum		key = PG_GETARG_DATUM(0);
	const char *name;
	const char *alias;
	text	   *value = NULL;

	mlc_segment_require();
	require_read_committed();
	name = need_name(fcinfo, locks_key ? 0 : 1);
	alias = locks_key ? mlc_canonical_key(name) : NULL;
	if (alias && strcmp(alias, name) == 0)
		alias = NULL;
	(void) lock_and_check(fcinfo, 2, name, alias);
	if (!PG_ARGISNULL(0))
		value = select_text("SELECT mlcache.get($1)", 1, &type, &key);
	if (value == NULL)
		PG_RETURN_NULL();
	PG_RETURN_TEXT_P(value);
}

/* mlcache.lock_acquire(name, ttl, wait, shared): token, or NULL. */
Datum
mlc_sql_lock_acquire(PG_FUNCTION_ARGS)
{
	return acquire(fcinfo, false);
}

/* mlcache.lock_acquire_xact(name, ttl, wait, shared) */
Datum
mlc_sql_lock_acquire_xact(PG_FUNCTION_ARGS)
{
	return acquire(fcinfo, true);
}

/* mlcache.lock_release(name) */
Datum
mlc_sql_lock_release(PG_FUNCTION_ARGS)
{
	mlc_lock_release(need_name(fcinfo, 0));
	PG_RETURN_VOID();
}

/* mlcache.lock_renew(name, ttl): until when it is held. */
Datum
mlc_sql_lock_renew(PG_FUNCTION_ARGS)
{
	char	   *name = need_name(fcinfo, 0);
	int64		ttl = PG_ARGISNULL(1) ? 0 : need_ms(fcinfo, 1, "ttl", 100);

	PG_RETURN_TIMESTAMPTZ(mlc_lock_renew(name, ttl));
}

/* mlcache.lock_token([shared]): the next fencing token, for holders outside. */
Datum
mlc_sql_lock_token(PG_FUNCTION_ARGS)
{
	int64		token;

	mlc_segment_require();
	token = mlc_fence_next(PG_NARGS() > 0 && PG_GETARG_BOOL(0));
	mlc_barrier_acquire(NULL, false);
	PG_RETURN_INT64(token);
}

/* mlcache.lock_namespace(): the first argument of Redis' lock functions. */
Datum
mlc_sql_lock_namespace(PG_FUNCTION_ARGS)
{
	char	   *ns;

	mlc_segment_require();
	ns = mlc_remote_namespace();
	mlc_lock_expect_programs();
	PG_RETURN_TEXT_P(cstring_to_text(ns));
}

/* mlcache.lock_check(token): ERROR when this session has lost its lock. */
Datum
mlc_sql_lock_check(PG_FUNCTION_ARGS)
{
	bool		in_trigger = DatumGetInt32(OidFunctionCall0(F_PG_TRIGGER_DEPTH)) > 0;

	if (!in_trigger)
		mlc_barrier_fenced_in = GetCurrentTransactionStartTimestamp();
	mlc_lock_check_token(PG_GETARG_INT64(0), in_trigger);
	PG_RETURN_VOID();
}

/* mlcache.lock_holders(name): as Redis has them. */
Datum
mlc_sql_lock_holders(PG_FUNCTION_ARGS)
{
	ReturnSetInfo *rsinfo = (ReturnSetInfo *) fcinfo->resultinfo;
	char	   *name = need_name(fcinfo, 0);
	ListCell   *lc;

	mlc_segment_require();
	mlc_lock_check_name(name);
	InitMaterializedSRF(fcinfo, 0);
	foreach(lc, mlc_remote_holders(name))
	{
		MlcReply  **element = lfirst(lc);
		Datum		values[6];
		bool		nulls[6] = {0};
		char		mode = element[1]->str[0];
		bool		inside = element[4]->str[0] == 'i';
		int			pid = 0;

		if (inside)
			(void) sscanf(element[0]->str, "pg-%d-", &pid);
		values[0] = CStringGetTextDatum(element[0]->str);
		values[1] = CStringGetTextDatum(mode == 'X' ? "exclusive" :
										mode == 'S' ? "shared" :
										mode == 'x' ? "intent exclusive" :
										"intent shared");
		values[2] = CStringGetTextDatum(element[2]->str);
		values[3] = TimestampTzGetDatum(GetCurrentTimestamp() +
										element[3]->integer * 1000);
		values[4] = BoolGetDatum(inside);
		values[5] = Int32GetDatum(pid);
		nulls[2] = strcmp(element[2]->str, name) != 0 && mlc_match_hides_key(element[2]->str);
		nulls[5] = pid == 0;
		tuplestore_putvalues(rsinfo->setResult, rsinfo->setDesc, values, nulls);
	}
	return (Datum) 0;
}

/* mlcache.stat_get_locks(): what sessions of this database hold. */
Datum
mlc_stat_get_locks(PG_FUNCTION_ARGS)
{
	ReturnSetInfo *rsinfo = (ReturnSetInfo *) fcinfo->resultinfo;
	int			n;

	mlc_segment_require();
	InitMaterializedSRF(fcinfo, 0);
	n = mlc_lock_shared->ncells;
	for (int i = 0; i < n; i++)
	{
		MlcLockCell *cell = &mlc_lock_shared->cells[i];
		MlcLockCell copy;
		uint32		state;
		bool		is_own;
		Datum		values[8];
		bool		nulls[8] = {0};

		LWLockAcquire(mlc_lock_shared->lock, LW_SHARED);
		state = pg_atomic_read_u32(&cell->state);
		copy = *cell;
		LWLockRelease(mlc_lock_shared->lock);
		if ((state != MLC_LOCK_HELD && state != MLC_LOCK_LOST) ||
			copy.dbid != MyDatabaseId || pg_atomic_read_u64(&copy.token) == 0)
			continue;
		is_own = has_privs_of_role(GetUserId(), copy.role) && has_privs_of_role(GetSessionUserId(), copy.login);
		nulls[0] = !is_own && !mlc_free_shows_key(copy.name);
		values[0] = CStringGetTextDatum(copy.name);
		values[1] = CStringGetTextDatum(copy.shared ? "shared" : "exclusive");
		values[2] = CStringGetTextDatum(copy.xact ? "transaction" : "session");
		values[3] = Int32GetDatum(copy.pid);
		values[4] = Int64GetDatum((int64) pg_atomic_read_u64(&copy.token));
		values[5] = Int64GetDatum(copy.ttl);
		values[6] = TimestampTzGetDatum((TimestampTz) pg_atomic_read_u64(&copy.deadline));
		values[7] = BoolGetDatum(state == MLC_LOCK_LOST);
		tuplestore_putvalues(rsinfo->setResult, rsinfo->setDesc, values, nulls);
	}
	return (Datum) 0;
}
