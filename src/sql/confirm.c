/*-------------------------------------------------------------------------
 *
 * sql/confirm.c
 *	  SQL: confirm, and the word "confirmed" of export_rules.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/compat.h"
#include "base/list.h"
#include "ddl/purge.h"
#include "miscadmin.h"
#include "model/keytype.h"
#include "rule/rule.h"
#include "rule/spi.h"
#include "rule/unconfirmed.h"
#include "sql/attach.h"
#include "utils/acl.h"
#include "utils/lsyscache.h"

PG_FUNCTION_INFO_V1(mlc_sql_confirm);
PG_FUNCTION_INFO_V1(mlc_sql_is_confirmed_broad);

/* mlcache.confirm(key) confirms and purges the caller's unconfirmed rules (rule/unconfirmed.c), and counts them. */
Datum
mlc_sql_confirm(PG_FUNCTION_ARGS)
{
	const char *key = mlc_arg_required(fcinfo, 0, "key");
	int			count = 0;
	bool		owns_any = false;
	Oid			foreign = InvalidOid;

	foreach_ptr(MlcRule, rule, mlc_rule_near(key))
	{
		if (strcmp(rule->key, key) != 0)
			continue;
		if (!mlc_is_table_owner(rule->relid, GetUserId()))
		{
			if (mlc_unconfirmed_is_held(rule))
				foreign = rule->relid;
			continue;
		}
		owns_any = true;
		if (mlc_spi_run(psprintf("DELETE FROM mlcache.held_rule WHERE rule = %d RETURNING 1", rule->id)) == NIL)
			continue;
		mlc_ddl_purge(rule);
		count++;
	}
	if (!owns_any && OidIsValid(foreign))
		aclcheck_error(ACLCHECK_NOT_OWNER, OBJECT_TABLE, get_rel_name(foreign));
	PG_RETURN_INT32(count);
}

/* mlcache.is_confirmed_broad(rule).  The word would confirm an unconfirmed rule at the next deploy. */
Datum
mlc_sql_is_confirmed_broad(PG_FUNCTION_ARGS)
{
	MlcRule    *rule = mlc_rule_read(PG_GETARG_INT32(0));

	if (rule == NULL || rule->tag)
		PG_RETURN_BOOL(false);
	PG_RETURN_BOOL(mlc_keytype_broad_columns(rule->template) != 0 && !mlc_unconfirmed_is_held(rule));
}
