/*-------------------------------------------------------------------------
 *
 * ddl/foreign.c
 *	  The checks of attach() for a foreign table.
 *
 * The primary is not asked.  The reader reports what that lacks, and goes on once it is there.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/catalog.h"
#include "catalog/pg_class.h"
#include "ddl/foreign.h"
#include "foreign/foreign.h"
#include "delivery/remote/login.h"
#include "delivery/remote/upstream.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"

#define MLC_FOREIGN_HINT \
	"A postgres_fdw table can have only a rule with a key and action => 'delete'; see docs/sidecar.md. For other rules, use a logical subscriber; see docs/managed.md."

void
mlc_foreign_refuse(Oid relid)
{
	if (get_rel_relkind(relid) == RELKIND_FOREIGN_TABLE)
		ereport(ERROR,
				(errcode(ERRCODE_WRONG_OBJECT_TYPE),
				 errmsg("\"%s\" cannot have cache rules", get_rel_name(relid)),
				 errdetail("Changes of foreign tables are not in WAL."),
				 errhint(MLC_FOREIGN_HINT)));
}

/* The first option that would need a trigger or more than the key, or NULL. */
static const char *
unfit_option(const MlcRule *rule, const char *capture)
{
	if (rule->tag)
		return "tag";
	if (rule->filter)
		return "filter";
	if (rule->ncolumns > 0)
		return "columns";
	if (capture && strcmp(capture, "trigger") == 0)
		return "trigger";
	return NULL;
}

/* Whoever takes the table for a copy could empty the primary's. */
static void
require_off(const ForeignTable *table, const char *option)
{
	ForeignServer *server = GetForeignServer(table->serverid);
	bool		is_on = true;

	(void) parse_bool(mlc_login_option(table->options, option, mlc_login_option(server->options, option, "true")), &is_on);
	if (is_on)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("foreign table \"%s\" must not be %s", get_rel_name(table->relid), option),
				 errdetail("A write to this foreign table would change the rows of the remote database."),
				 errhint("ALTER SERVER %s OPTIONS (ADD %s 'false');", quote_identifier(server->servername), option)));
}

void
mlc_foreign_check(const MlcRule *rule, const char *capture)
{
	ForeignTable *table = GetForeignTable(rule->relid);
	Oid			owner = mlc_catalog_owner(rule->relid);
	const char *unfit = unfit_option(rule, capture);

	if (unfit)
		ereport(ERROR,
				(errcode(ERRCODE_WRONG_OBJECT_TYPE),
				 errmsg("a rule of a foreign table cannot use \"%s\"", unfit),
				 errhint(MLC_FOREIGN_HINT)));
	(void) mlc_login_conninfo(table->serverid, owner);
	require_off(table, "updatable");
	require_off(table, "truncatable");
	mlc_upstream_check_room(table->serverid, owner);
}
