/*
 * A module for test/t/038_layout.pl that shows the commands of a batch.  It is linked
 * with the files that plan and lay out, and without any that could reach a server.
 */
#include "postgres.h"

#include "base/list.h"
#include "delivery/deliver/layout.h"
#include "fmgr.h"
#include "redis/index.h"
#include "utils/builtins.h"

PG_MODULE_MAGIC;

#define HERE 1
#define ELSEWHERE 2

static ListCell other_server = {.oid_value = ELSEWHERE};
static List elsewhere = {.type = T_OidList,.length = 1,.elements = &other_server};

static MlcRelayRule rules[] = {
	{.key = "free",.id = MLC_RULE_FREE,.replicate = true},
	{.key = "plain",.id = 1},
	{.key = "brief",.id = 2,.ttl = 500},
	{.key = "replica",.id = 3,.replicate = true},
	{.key = "strong",.id = 4,.consistency = MLC_STRONG},
	{.key = "degrade",.id = 5,.consistency = MLC_STRONG,.degrade = true},
	{.key = "stale",.id = 6,.stale = 900},
	{.key = "elsewhere",.id = 7,.servers = &elsewhere},
	{.key = "tags",.id = 8,.tag_glob = "shop:*"}
};

static MlcRelayRule *
rule_named(const char *name)
{
	for (size_t i = 0; i < lengthof(rules); i++)
		if (strcmp(rules[i].key, name) == 0)
			return &rules[i];
	elog(ERROR, "no rule \"%s\"", name);
}

/* An event is "VERSION RULE OP [KEY [VALUE [TAG]]]", with the letter of an MlcOp. */
static void
add_event(MlcBatch *batch, char *words)
{
	MlcVersion	version = {0, atoi(strsep(&words, " "))};
	MlcRelayRule *rule = rule_named(strsep(&words, " "));
	MlcOp		op = *strsep(&words, " ");
	const char *key = strsep(&words, " ");
	const char *value = strsep(&words, " ");
	uint32		len = value ? strlen(value) : 0;

	if (mlc_event_has_body(op))
	{
		StringInfo	body = makeStringInfo();
		const char *tag = words;
		uint32		taglen = tag ? strlen(tag) : 0;

		mlc_event_body_make(body, 60, tag != NULL, &tag, &taglen, value ? value : "", len);
		value = body->data;
		len = body->len;
	}
	if (op == MLC_OP_TRUNCATE)
		mlc_batch_purge(batch, rule, version);
	else
		mlc_batch_add(batch, rule, op, key, strlen(key), value, len, version);
}

static void
print_parcel(StringInfo out, const MlcAddress *to, const MlcParcel *parcel)
{
	MlcCommand *cmd = parcel->kind == MLC_PARCEL_BULK ? NULL : &mlc_layout_parcel(to, parcel)->cmd;

	if (cmd == NULL)
		appendStringInfo(out, "bulk %c %s", parcel->events[0]->op, parcel->events[0]->key);
	for (int i = 0; cmd && i < cmd->argc; i++)
		appendStringInfo(out, "%s%.*s%s", i > 0 ? " " : "", (int) cmd->argvlen[i], cmd->argv[i],
						 cmd->argvlen[i] == 0 ? "''" : "");
	appendStringInfoChar(out, '\n');
}

PGDLLEXPORT Datum commands(PG_FUNCTION_ARGS);

PG_FUNCTION_INFO_V1(commands);

/* commands(events, applied, oom, stream): a line for each.  Commas separate the events. */
Datum
commands(PG_FUNCTION_ARGS)
{
	MlcParcelLimits limits = {[MLC_PARCEL_UNLINK] = 2, [MLC_PARCEL_STRONG] = 2, [MLC_PARCEL_APPLY] = 2};
	char	   *events = text_to_cstring(PG_GETARG_TEXT_PP(0));
	MlcVersion	applied = {0, PG_GETARG_INT32(1)};
	MlcAddress	to = {"ns", "nonce", PG_GETARG_INT32(3), MLC_NO_HASH_SLOT};
	MlcBatch   *batch = mlc_batch_create(CurrentMemoryContext, "test");
	StringInfo	out = makeStringInfo();
	List	   *selected;
	MlcPlan		plan;

	while (events)
		add_event(batch, strsep(&events, ","));
	selected = mlc_plan_select(batch, HERE, applied);
	plan = mlc_plan_make(selected, to.stream > 0 ? selected : NIL, limits, PG_GETARG_BOOL(2));
	foreach_ptr(MlcParcel, parcel, plan.parcels)
		print_parcel(out, &to, parcel);
	if (plan.incomplete)
		appendStringInfoString(out, "incomplete");
	PG_RETURN_TEXT_P(cstring_to_text(out->data));
}
