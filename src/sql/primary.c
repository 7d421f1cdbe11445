/*-------------------------------------------------------------------------
 *
 * sql/primary.c
 *	  SQL: the sidecar's queries of its primary's catalog.
 *
 * Since PostgreSQL 16 dblink ignores connect_timeout, and would wait for a silent host for ever.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "delivery/remote/login.h"
#include "fmgr.h"
#include "foreign/foreign.h"
#include "miscadmin.h"
#include "utils/builtins.h"

PG_FUNCTION_INFO_V1(mlc_sql_ask_primary);

/* sidecar.ask_primary(server, query) of contrib/sidecar: the query's first value, or NULL without a row. */
Datum
mlc_sql_ask_primary(PG_FUNCTION_ARGS)
{
	Oid			serverid = get_foreign_server_oid(text_to_cstring(PG_GETARG_TEXT_PP(0)), false);
	char	   *query = text_to_cstring(PG_GETARG_TEXT_PP(1));
	MlcLogin   *conn = mlc_login_connect(mlc_login_conninfo(serverid, GetUserId()), false, NULL);
	List	   *volatile rows = NIL;

	PG_TRY();
	{
		rows = mlc_login_ask(conn, query);
	}
	PG_FINALLY();
	{
		mlc_login_close(conn);
	}
	PG_END_TRY();
	if (rows == NIL || linitial(rows) == NIL)
		PG_RETURN_NULL();
	PG_RETURN_TEXT_P(cstring_to_text(linitial((List *) linitial(rows))));
}
