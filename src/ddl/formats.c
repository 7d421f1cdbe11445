/*-------------------------------------------------------------------------
 *
 * ddl/formats.c
 *	  Tells where a rule's pinned formats and time zone are not the database's.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/compat.h"
#include "base/list.h"
#include "catalog/pg_type.h"
#include "ddl/formats.h"
#include "miscadmin.h"
#include "nodes/nodeFuncs.h"
#include "pgtime.h"
#include "rule/disguise.h"
#include "rule/settings.h"
#include "rule/spi.h"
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

	mlc_disguise_unpin(nestlevel);
	return same || strncmp(value, "C.", 2) == 0;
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

		if (mlc_settings_has(given, name) || !shows_type((Node *) query, &type))
			continue;
		value = mlc_settings_of_database(name);
		if (value && !is_pinned_value(name, value))
			ereport(WARNING,
					(errcode(ERRCODE_WARNING),
					 errmsg("attached query '%s' does not run with the database's %s, which is %s", rule->key, name, value),
					 errhint("Begin its query with the value that it should have: SET %s = %s;",
							 name, quote_literal_cstr(value))));
	}
}

/*
 * A body in quotes is judged by its words, and by the types of its arguments, its result and the
 * columns that it names.  It counts if it names no zone, and has both a timestamptz and something
 * of the calendar.
 */
#define BODIES_WITH_ZONE \
	"WITH used AS (SELECT unnest(%s)::oid) SELECT FROM pg_proc p, LATERAL (SELECT string_agg(atttypid::regtype::text, ' ') FROM pg_attribute" \
	"  WHERE attrelid IN (TABLE used) AND lower(attname) = ANY (regexp_split_to_array(lower(prosrc), '\\W+'))) named (types)," \
	" concat_ws(' ', prosrc, oidvectortypes(proargtypes), prorettype::regtype, types) body" \
	" WHERE p.oid IN (TABLE used) AND prosrc <> '' AND concat(prosrc, proconfig) !~* 'at\\s+time\\s+zone|timezone\\s*[(=]'" \
	" AND body ~* '::\\s*time\\M|\\mtimestamp\\M(?! with )|\\m(date|date_trunc|date_part|to_char)\\M|\\mextract\\s*\\((?!\\s*epoch)|\\d\\s*(day|week|mon|year)'" \
	" AND body ~* 'timestamptz|with time zone|now\\s*\\(|current_timestamp'"

#define LITERAL_WITHOUT_OFFSET "SELECT WHERE %s ~* '''(\\d{4}-\\d+-\\d+([ T][0-9:.]+)?|today|tomorrow|yesterday)'''"

char *
mlc_formats_zone_hint(const MlcRule *rule, const char *zone)
{
	MlcWritten *written = rule->document ? mlc_written_read(rule->id) : NULL;
	MlcUses    *uses;
	List	   *objects = NIL;

	if (rule->document && (written == NULL || mlc_settings_has(written->given, "TimeZone")))
		return NULL;
	uses = mlc_uses_of_rule(rule);

	/*
	 * A loader's literals are read in UTC, and a query's in the zone that
	 * attached it.
	 */
	if (uses->has_instant && !(written && strstr(mlc_spi_texts(written->parser), psprintf("'TimeZone=%s'", zone))))
		uses->zone |= mlc_spi_run(psprintf(LITERAL_WITHOUT_OFFSET, mlc_spi_text(written ? written->select : rule->loader))) != NIL;
	foreach_ptr(MlcUse, use, uses->all)
		objects = lappend_oid(objects, use->object);
	if (!uses->zone && (!uses->has_body || mlc_spi_run(psprintf(BODIES_WITH_ZONE, mlc_spi_relations(objects))) == NIL))
		return NULL;
	return psprintf(rule->document ? "Begin the query with the zone that it should have: SET TimeZone = %s;" :
					"Name the zone that it should have, as in: (created_at AT TIME ZONE %s)::date, or by an offset in each literal.", quote_literal_cstr(zone));
}

static bool
is_utc(const pg_tz *zone)
{
	long		offset;

	return zone && pg_get_timezone_offset(zone, &offset) && offset == 0;
}

const char *
mlc_formats_other_zone(void)
{
	const char *zones = "SELECT %s UNION ALL SELECT substr(s, 10) FROM pg_db_role_setting, unnest(setconfig) s"
	" WHERE s ILIKE 'TimeZone=%%' AND setrole <> 0 AND setdatabase IN (0, %u)";

	foreach_ptr(void, row, mlc_spi_run(psprintf(zones, mlc_spi_text(mlc_settings_of_database("TimeZone")), MyDatabaseId)))
	{
		if (!is_utc(pg_tzset(((char **) row)[0])))
			return ((char **) row)[0];
	}
	return NULL;
}

void
mlc_formats_check_zone(const MlcRule *rule)
{
	const char *zone = mlc_formats_other_zone();
	char	   *hint = zone || !is_utc(session_timezone) ? mlc_formats_zone_hint(rule, zone ? zone : "UTC") : NULL;

	if (hint)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_OBJECT_DEFINITION),
				 errmsg("the %s of '%s' computes with the time zone, but names none", rule->document ? "query" : "loader", rule->key),
				 errdetail("It would run in UTC, but %s has the zone %s.", zone ? "the database or a role" : "this session",
						   zone ? zone : pg_get_timezone_name(session_timezone)),
				 errhint("%s", hint)));
}
