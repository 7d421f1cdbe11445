/*-------------------------------------------------------------------------
 *
 * delivery/deliver/shape.c
 *	  Tells a server what the keys of this database's rules look like.
 *
 * lua/keys.lua needs that to refuse fills of misspelled keys, and to keep
 * databases from one another's entries.  A server is told of all rules when the
 * relay connects.  It is told of one rule before that rule is purged, which
 * happens whenever a rule comes or goes, or a column changes its type.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/utf8.h"
#include "catalog/pg_type.h"
#include "delivery/decode/catalogs.h"
#include "delivery/deliver/shape.h"
#include "redis/calls_state.h"
#include "rule/equal.h"
#include "utils/lsyscache.h"

#define ALL_RULES (-1)

/* One of KINDS in lua/keys.lua; *size is the length or the scale that it needs. */
static const char *
kind_of(Oid relid, const char *column, int *size)
{
	AttrNumber	attnum = get_attnum(relid, column);
	Oid			type;
	int32		typmod;
	Oid			collation;

	*size = 0;
	if (attnum == InvalidAttrNumber)
		return "row";
	get_atttypetypmodcoll(relid, attnum, &type, &typmod, &collation);
	type = getBaseTypeAndTypmod(type, &typmod);
	*size = Max(mlc_equal_width(type, typmod), 0);
	if (OidIsValid(collation) && !get_collation_isdeterministic(collation))
		return "row";
	switch (type)
	{
		case INT2OID:
		case INT4OID:
		case INT8OID:
		case OIDOID:
			return "integer";
		case NUMERICOID:
			return typmod < 0 ? "number" : *size > 0 ? "decimal" : "integer";
		case FLOAT4OID:
		case FLOAT8OID:
			return "number";
		case TEXTOID:
		case VARCHAROID:
		case NAMEOID:
			return "text";
		case BPCHAROID:
			return typmod < 0 ? "row" : "char";
		case BOOLOID:
			return "boolean";
		case UUIDOID:
			return "uuid";
		case BYTEAOID:
			return "bytea";
		case DATEOID:
			return "date";
		case TIMEOID:
			return "time";
		case TIMESTAMPOID:
			return "timestamp";
		case TIMESTAMPTZOID:
			return "timestamptz";
		default:
			return type_is_enum(type) ? "text" : "row";
	}
}

void
mlc_shape_add(MlcCommand *cmd, const MlcTemplate *template, Oid relid)
{
	/* Literals and columns take turns, and a literal comes first. */
	if (template->nparts == 0 || template->parts[0].is_column)
		return;
	for (int i = 0; i < template->nparts; i++)
	{
		const MlcKeyPart *part = &template->parts[i];
		int			size;

		mlc_command_add(cmd, part->text, part->len);
		if (!part->is_column)
			continue;
		mlc_command_add_cstr(cmd, kind_of(relid, part->text, &size));
		mlc_command_add_int(cmd, size);
		if (i + 1 == template->nparts || part[1].is_column)
			mlc_command_add_cstr(cmd, "");
	}
}

/* The ids of the documents that only a recorded load may fill. */
static List *
recorded_documents(void)
{
	List	   *ids = NIL;
	ListCell   *lc;

	foreach(lc, mlc_rule_recorded())
		ids = lappend_int(ids, ((MlcRule *) lfirst(lc))->document);
	return ids;
}

/* Queues the call for one rule; NULL: it is gone. */
static void
append_call(MlcTarget *target, int32 id, const MlcRule *rule, List *recorded)
{
	MlcArgs    *shape = mlc_call_args(NULL, 0);

	if (rule)
		mlc_shape_add(shape, rule->template, rule->relid);
	if (shape->argc > 0 && rule->template->verbatim)
		mlc_command_add_cstr(shape, "delete");
	else if (shape->argc > 0 && rule->consistency == MLC_STRONG)
		mlc_command_add_cstr(shape, "strong");
	else if (shape->argc > 0 && list_member_int(recorded, id))
		mlc_command_add_cstr(shape, "recorded");
	if (shape->argc > 0 && rule->expiry == 0)
		mlc_command_add_cstr(shape, "permanent");
	mlc_call_append(target->conn, mlc_call_shape(target->server->ns, id, shape));
}

/* The others are forgotten last, since an armed server goes on serving. */
static void
append_all(MlcTarget *target)
{
	MlcArgs    *keep = mlc_call_args(NULL, 0);
	List	   *recorded = recorded_documents();
	ListCell   *lc;

	foreach(lc, mlc_rule_all())
	{
		MlcRule    *rule = lfirst(lc);

		append_call(target, rule->id, rule, recorded);
		mlc_command_add_int(keep, rule->id);
	}
	mlc_call_append(target->conn, mlc_call_keep_shapes(target->server->ns, keep));
}

bool
mlc_shape_tell(MlcTarget *target, int32 id)
{
	bool		entered;
	bool		good;

	/* Other namespaces would leave the keys of a guest's rules alone. */
	if (target->guest)
		return true;
	entered = mlc_catalogs_enter();
	if (id == ALL_RULES)
		append_all(target);
	else
	{
		MlcRule    *rule = mlc_rule_read(id);

		append_call(target, id, rule, rule && rule->document != 0 ? recorded_documents() : NIL);
	}
	mlc_catalogs_leave(entered);
	do
		good = mlc_target_good(target, mlc_conn_reply(target->conn), "shape of keys");
	while (good && mlc_conn_pending(target->conn) > 0);
	return good;
}

bool
mlc_shape_tell_all(MlcTarget *target)
{
	return mlc_shape_tell(target, ALL_RULES) &&
		(!mlc_utf8_converts || mlc_target_call(target, mlc_call_utf8(target->server->ns, true)));
}

bool
mlc_shape_is_unconverted(MlcTarget *target)
{
	MlcReply   *reply;

	if (!mlc_utf8_converts)
		return false;
	reply = mlc_call_ask(target->conn, mlc_call_utf8(target->server->ns, false));
	return reply == NULL || reply->type != MLC_REPLY_INTEGER || reply->integer != 1;
}
