/*-------------------------------------------------------------------------
 *
 * ddl/formats.c
 *	  Warns where a document's pinned formats are not the database's.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/compat.h"
#include "catalog/pg_type.h"
#include "ddl/formats.h"
#include "nodes/nodeFuncs.h"
#include "pgtime.h"
#include "rule/disguise.h"
#include "rule/settings.h"
#include "rule/uses.h"
#include "rule/written.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/lsyscache.h"
#include "utils/typcache.h"

/* The settings, and the type whose text each of them decides in JSON. */
static const struct
{
	const char *name;
	Oid			type;
}			formats[] = {
	{"TimeZone", TIMESTAMPTZOID},
	{"IntervalStyle", INTERVALOID},
	{"bytea_output", BYTEAOID},
	{"lc_monetary", MONEYOID},
};

static bool
type_holds(Oid type, Oid part)
{
	TupleDesc	desc;
	bool		holds = false;

	type = getBaseType(type);
	if (type_is_array(type))
		return type_holds(get_element_type(type), part);
	if (type_is_range(type))
		return type_holds(get_range_subtype(type), part);
	if (get_typtype(type) != TYPTYPE_COMPOSITE)
		return type == part;
	desc = lookup_rowtype_tupdesc_copy(type, -1);
	for (int i = 0; i < desc->natts && !holds; i++)
		holds = !TupleDescAttr(desc, i)->attisdropped && type_holds(TupleDescAttr(desc, i)->atttypid, part);
	return holds;
}

static bool
shows_type(Node *node, void *type)
{
	if (node == NULL)
		return false;
	if (IsA(node, Query))
		return shows_type((Node *) ((Query *) node)->targetList, type);
	if (IsA(node, TargetEntry) && ((TargetEntry *) node)->resjunk)
		return false;
	if (IsA(node, Var) && type_holds(exprType(node), *(Oid *) type))
		return true;
	return expression_tree_walker(node, shows_type, type);
}

static bool
is_pinned_value(const char *name, const char *value)
{
	int			nestlevel = mlc_disguise_pin_formats();
	bool		same = pg_strcasecmp(GetConfigOption(name, false, false), value) == 0;
	pg_tz	   *zone = strcmp(name, "TimeZone") == 0 ? pg_tzset(value) : NULL;
	long		offset;

	mlc_disguise_unpin(nestlevel);
	return same || (zone && pg_get_timezone_offset(zone, &offset) && offset == 0) ||
		strncmp(value, "C.", 2) == 0;
}

void
mlc_formats_warn(const MlcRule *rule, const Query *query)
{
	List	   *given = mlc_written_read(rule->id)->given;

	for (int i = 0; i < (int) lengthof(formats); i++)
	{
		const char *name = formats[i].name;
		Oid			type = formats[i].type;
		char	   *value;

		if (mlc_settings_has(given, name) ||
			!(shows_type((Node *) query, &type) || (type == TIMESTAMPTZOID && mlc_uses_of_rule(rule)->zone)))
			continue;
		value = mlc_settings_of_database(name);
		if (value && !is_pinned_value(name, value))
			ereport(WARNING,
					(errcode(ERRCODE_WARNING),
					 type == TIMESTAMPTZOID ?
					 errmsg("attached query '%s' runs in UTC, but the database's time zone is %s", rule->key, value) :
					 errmsg("attached query '%s' does not run with the database's %s, which is %s", rule->key, name, value),
					 errhint("Begin its query with the value that it should have: SET %s = %s;",
							 name, quote_literal_cstr(value))));
	}
}

char *
mlc_formats_zone_drift(const MlcRule *rule)
{
	char	   *zone = mlc_uses_of_rule(rule)->zone ? mlc_settings_of_database("TimeZone") : NULL;

	return zone && !is_pinned_value("TimeZone", zone) ?
		psprintf("it runs in UTC, but the database's time zone is %s", zone) : NULL;
}
