/*-------------------------------------------------------------------------
 *
 * sql/coverage.c
 *	  SQL: coverage.
 *
 * Even the name of a family may hold a secret, so names are for those who may see all keys.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "audit/keys/covered.h"
#include "audit/keys/keyspace.h"
#include "audit/keys/preview.h"
#include "base/compat.h"
#include "base/list.h"
#include "base/subxact.h"
#include "catalog/pg_authid.h"
#include "ddl/ready.h"
#include "foreign/foreign.h"
#include "funcapi.h"
#include "miscadmin.h"
#include "shm/segment.h"
#include "sql/attach.h"
#include "utils/acl.h"
#include "utils/builtins.h"
#include "utils/tuplestore.h"

#define COVERAGE_COLUMNS 8

PG_FUNCTION_INFO_V1(mlc_sql_coverage);

static bool
sees_all_rules(Oid serverid)
{
	return mlc_keyspace_shows_names(serverid) || has_privs_of_role(GetUserId(), ROLE_PG_MONITOR);
}

static void
put_row(ReturnSetInfo *rsinfo, const MlcCovered *covered, const MlcCoveredRow *row)
{
	const MlcRule *rule = row->rule;
	bool		shows_names = row->family && !row->is_hidden && mlc_keyspace_shows_names(covered->serverid);
	bool		shows_example = shows_names && row->example;
	bool		shows_rule = rule && (sees_all_rules(covered->serverid) || mlc_is_table_owner(rule->relid, GetUserId()));
	Datum		values[COVERAGE_COLUMNS] = {
		DirectFunctionCall1(namein, CStringGetDatum(GetForeignServer(covered->serverid)->servername)),
		CStringGetTextDatum(shows_names ? row->family : ""),
		Int64GetDatum(row->keys),
		CStringGetTextDatum(shows_example ? row->example : ""),
		CStringGetTextDatum(row->family == NULL ? "rule without keys" : row->only_matches ? "matched" : rule ? "covered" : "unknown"),
		ObjectIdGetDatum(shows_rule ? rule->relid : InvalidOid),
		CStringGetTextDatum(shows_rule ? rule->key : ""),
		BoolGetDatum(covered->complete)
	};
	bool		nulls[COVERAGE_COLUMNS] = {false, !shows_names, false, !shows_example, false, !shows_rule, !shows_rule, false};

	if (row->family || shows_rule)
		tuplestore_putvalues(rsinfo->setResult, rsinfo->setDesc, values, nulls);
}

static void
survey(void *arg)
{
	mlc_covered_survey(arg);
}

/* A server that fails costs only its own rows. */
static void
put_server(ReturnSetInfo *rsinfo, Oid serverid, int timeout)
{
	MlcCovered	covered = {.serverid = serverid,.timeout = timeout};
	ErrorData  *error;

	if (!sees_all_rules(serverid))
		mlc_ready_check_usage(serverid);
	error = mlc_subxact_try(survey, &covered);
	if (error)
	{
		if (ERRCODE_TO_CATEGORY(error->sqlerrcode) != ERRCODE_CONNECTION_EXCEPTION)
			ReThrowError(error);
		error->elevel = WARNING;
		ThrowErrorData(error);
	}
	if (covered.is_biased)
		mlc_keyspace_tell_of_bias(serverid);
	if (covered.rows != NIL && !mlc_keyspace_shows_names(serverid))
		ereport(NOTICE,
				(errmsg("the names of the keys on server \"%s\" are not shown", GetForeignServer(serverid)->servername),
				 errdetail("To see them you must own the server or have the role mlcache_admin.")));
	foreach_ptr(MlcCoveredRow, row, covered.rows)
		put_row(rsinfo, &covered, row);
}

/* mlcache.coverage(servers, timeout) */
Datum
mlc_sql_coverage(PG_FUNCTION_ARGS)
{
	MlcAttach	names = {0};
	int64		timeout;
	List	   *servers;

	mlc_segment_require();
	InitMaterializedSRF(fcinfo, 0);
	if (PG_ARGISNULL(1))
		ereport(ERROR, (errcode(ERRCODE_NULL_VALUE_NOT_ALLOWED), errmsg("timeout must not be null")));
	timeout = mlc_arg_ttl(fcinfo, 1, "timeout");
	names.nservers = mlc_arg_names(fcinfo, 0, "servers", &names.servers);
	for (int i = 0; i < names.nservers; i++)
		(void) get_foreign_server_oid(names.servers[i], false);
	servers = names.nservers > 0 ? mlc_preview_servers(&names) : mlc_preview_require_servers(&names);
	foreach_ptr(ForeignServer, server, servers)
		put_server((ReturnSetInfo *) fcinfo->resultinfo, server->serverid, (int) Min(timeout / list_length(servers), PG_INT32_MAX));
	return (Datum) 0;
}
