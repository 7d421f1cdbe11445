/*-------------------------------------------------------------------------
 *
 * sql/near.c
 *	  mlcache.lines(), and the views of near caches.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/clock.h"
#include "fmgr.h"
#include "funcapi.h"
#include "l1/l1.h"
#include "mb/pg_wchar.h"
#include "writeback/merge/queue.h"
#include "miscadmin.h"
#include "near/holds.h"
#include "read/free.h"
#include "redis/calls_near.h"
#include "rule/match.h"
#include "session/link.h"
#include "utils/builtins.h"
#include "utils/tuplestore.h"

PG_FUNCTION_INFO_V1(mlc_sql_lines);
PG_FUNCTION_INFO_V1(mlc_stat_get_near);
PG_FUNCTION_INFO_V1(mlc_stat_get_near_caches);

/* Empty texts become NULL. */
static void
put_line(ReturnSetInfo *rsinfo, const char *kind, const char *name, const char *server,
		 const char *state)
{
	const char *texts[] = {kind, name, server, state};
	Datum		values[lengthof(texts)];
	bool		nulls[lengthof(texts)];

	for (size_t i = 0; i < lengthof(texts); i++)
	{
		values[i] = CStringGetTextDatum(texts[i]);
		nulls[i] = texts[i][0] == '\0' || !pg_verifymbstr(texts[i], strlen(texts[i]), true);
	}
	tuplestore_putvalues(rsinfo->setResult, rsinfo->setDesc, values, nulls);
}

static void
put_lines_of_server(ReturnSetInfo *rsinfo, MlcLink *whole, const char *key)
{
	MlcLink    *link;
	MlcReply   *reply;

	mlc_link_moved(whole);
	link = mlc_link_node(whole, key, strlen(key));
	reply = link ? mlc_link_call(link, &mlc_call_lines(key, strlen(key), link->ns)->cmd) : NULL;
	if (reply == NULL || reply->type == MLC_REPLY_ERROR)
	{
		ereport(WARNING,
				(errcode(ERRCODE_CONNECTION_FAILURE),
				 errmsg("could not ask server \"%s\" who has copies of the key", whole->label),
				 errdetail("%s", reply ? reply->str : mlc_link_error(link ? link : whole))));
		put_line(rsinfo, "redis", "", whole->label, "");
		return;
	}
	for (size_t i = 0; mlc_near_read_word(reply, i)[0] != '\0'; i += 3)
	{
		const char *kind = mlc_near_read_word(reply, i);
		const char *name = mlc_near_read_word(reply, i + 1);

		/*
		 * The owner of a mark begins with its xid, which pg_stat_activity
		 * shows.
		 */
		if (strcmp(kind, "transaction") == 0)
			name = psprintf("%u", (TransactionId) strtoull(name, NULL, 16));
		put_line(rsinfo, kind, name, whole->label, mlc_near_read_word(reply, i + 2));
	}
}

/* mlcache.lines(key): who has the key, in which state. */
Datum
mlc_sql_lines(PG_FUNCTION_ARGS)
{
	ReturnSetInfo *rsinfo = (ReturnSetInfo *) fcinfo->resultinfo;
	char	   *key = text_to_cstring(PG_GETARG_TEXT_PP(0));
	MlcRule    *rule;
	MlcL1Hit	hit;
	ListCell   *lc;

	InitMaterializedSRF(fcinfo, 0);
	mlc_segment_require();
	rule = mlc_match_key(key, strlen(key));
	if (rule == NULL)
		mlc_free_check_key(key, strlen(key));

	/* Any state would confirm a guess of the key. */
	if (!mlc_free_shows_key(key))
	{
		put_line(rsinfo, "L1", "", "", "");
		return (Datum) 0;
	}
	put_line(rsinfo, "L1", "", "", mlc_l1_peek(key, strlen(key), &hit) ? "Shared" : "Invalid");
	if (mlc_merge_table_of_key(key, strlen(key)) && mlc_queue_of_key(key, 0, 0) != NIL)
		put_line(rsinfo, "queue", "", "", "Modified");
	foreach(lc, rule ? mlc_link_all(rule->nservers, rule->servers) : mlc_link_all(0, NULL))
		put_lines_of_server(rsinfo, lfirst(lc), key);
	return (Datum) 0;
}

/* Begins a result.  Returns a copy of the holds, whose seats point to the original. */
static MlcHolds *
copy_holds(FunctionCallInfo fcinfo)
{
	MlcHolds   *copy = palloc(sizeof(MlcHolds));

	InitMaterializedSRF(fcinfo, 0);
	mlc_segment_require();
	LWLockAcquire(mlc_holds->lock, LW_SHARED);
	memcpy(copy, mlc_holds, sizeof(MlcHolds));
	LWLockRelease(mlc_holds->lock);
	return copy;
}

/* mlcache.stat_get_near(): a row for each server at which a cache has asked. */
Datum
mlc_stat_get_near(PG_FUNCTION_ARGS)
{
	ReturnSetInfo *rsinfo = (ReturnSetInfo *) fcinfo->resultinfo;
	MlcHolds   *holds = copy_holds(fcinfo);
	int64		now = mlc_clock_ms();

	for (int i = 0; i < MLC_MAX_DIRECTORIES; i++)
	{
		MlcDirectory *directory = &mlc_holds->directories[i];
		Datum		values[3 + MLC_NEAR_COUNTERS];
		bool		nulls[lengthof(values)] = {false};
		int			caches = 0;

		if (holds->directories[i].dbid != MyDatabaseId)
			continue;
		for (int s = 0; s < MLC_MAX_SEATS; s++)
			caches += holds->seats[s].directory == directory && holds->seats[s].until > now;
		values[0] = ObjectIdGetDatum(holds->directories[i].serverid);
		values[1] = Int32GetDatum(caches);
		values[2] = Int64GetDatum(holds->directories[i].bytes);
		for (int c = 0; c < MLC_NEAR_COUNTERS; c++)
			values[3 + c] = Int64GetDatum(pg_atomic_read_u64(&directory->counters[c]));
		tuplestore_putvalues(rsinfo->setResult, rsinfo->setDesc, values, nulls);
	}
	return (Datum) 0;
}

/* mlcache.stat_get_near_caches(): a row for each hold that lasts. */
Datum
mlc_stat_get_near_caches(PG_FUNCTION_ARGS)
{
	ReturnSetInfo *rsinfo = (ReturnSetInfo *) fcinfo->resultinfo;
	MlcHolds   *holds = copy_holds(fcinfo);
	int64		now = mlc_clock_ms();

	for (int i = 0; i < MLC_MAX_SEATS; i++)
	{
		MlcSeat    *seat = &holds->seats[i];
		Datum		values[3];
		bool		nulls[lengthof(values)] = {false};

		if (seat->until <= now || seat->directory->dbid != MyDatabaseId)
			continue;
		values[0] = ObjectIdGetDatum(seat->directory->serverid);
		values[1] = CStringGetTextDatum(seat->name);
		values[2] = Int32GetDatum(seat->until - now);
		tuplestore_putvalues(rsinfo->setResult, rsinfo->setDesc, values, nulls);
	}
	return (Datum) 0;
}
