/*-------------------------------------------------------------------------
 *
 * redis/node.c
 *	  What a node of a Redis Cluster says about itself.
 *
 * Only a node's word about itself is current, since the others hear of it seconds later.  INFO
 * counts the commands of migrations, and so also shows a slot that has left and returned.  A hosted
 * service may move slots with commands of its own, which leaves the epoch to show that.
 *
 * Locks: none.  Must not: throw for trouble with the network.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/fault.h"
#include "base/list.h"
#include "common/hashfn.h"
#include "lib/stringinfo.h"
#include "redis/node.h"

/* The fields of a line of CLUSTER NODES. */
#define FIELD_ADDRESS 1
#define FIELD_FLAGS 2
#define FIELD_EPOCH 6
#define FIELD_SLOTS 8

#define RUN_ID_LEN 40

/* Atomic migrations talk in CLUSTER SYNCSLOTS. */
static const char *const moving_commands[] = {
	"cluster|setslot", "cluster|syncslots", "cluster|addslots", "cluster|addslotsrange", "cluster|failover"
};

char *
mlc_node_info_field(const MlcReply *info, const char *name)
{
	char	   *label = psprintf("\n%s:", name);
	const char *line = info && info->type == MLC_REPLY_STRING ? strstr(info->str, label) : NULL;
	const char *value = line ? line + strlen(label) : "";

	return pnstrdup(value, strcspn(value, "\r\n"));
}

int64
mlc_node_info_number(const MlcReply *info, const char *name)
{
	return strtoi64(mlc_node_info_field(info, name), NULL, 10);
}

MlcCall *
mlc_node_info_call(void)
{
	return mlc_call_simple("s", "INFO", "server", "commandstats", "keyspace", NULL);
}

MlcCall *
mlc_node_nodes_call(void)
{
	return mlc_call_simple("s", "CLUSTER", "NODES", NULL);
}

MlcCall *
mlc_node_count_call(int hash_slot)
{
	return mlc_call_simple("i", "CLUSTER", "COUNTKEYSINSLOT", psprintf("%d", hash_slot), NULL);
}

MlcCall *
mlc_node_probe_call(int hash_slot)
{
	return mlc_call_simple("i", "EXISTS", psprintf("mlc:state:{%u}", mlc_cluster_tag(hash_slot)), NULL);
}

List *
mlc_node_totals_calls(const MlcClusterMap *map, int node)
{
	List	   *calls = list_make2(mlc_call_plain("MULTI", "+"), mlc_call_plain("DBSIZE", NULL));

	for (int slot = 0; slot < MLC_SLOTS; slot++)
	{
		MlcCall    *call;

		if (map->owner[slot] != node)
			continue;
		call = mlc_node_count_call(slot);
		call->answer = NULL;	/* it is only queued */
		calls = lappend(calls, call);
	}
	return lappend(calls, mlc_call_plain("EXEC", "[i"));
}

bool
mlc_node_read_totals(MlcNodeStatus *status, const MlcReply *reply)
{
	/* A Redis that is full refuses transactions. */
	status->foreign_keys = 1;
	if (reply->type != MLC_REPLY_ARRAY)
		return true;
	status->foreign_keys = reply->elements[0]->integer;
	for (size_t i = 1; i < reply->nelements; i++)
		status->foreign_keys -= reply->elements[i]->integer;
	return true;
}

static uint64
calls_of(const char *info, const char *command)
{
	char	   *label = psprintf("\ncmdstat_%s:calls=", command);
	const char *line = strstr(info, label);

	return line ? strtou64(line + strlen(label), NULL, 10) : 0;
}

bool
mlc_node_read_info(MlcNodeStatus *status, const MlcReply *reply)
{
	const char *run_id = reply && reply->type == MLC_REPLY_STRING ? strstr(reply->str, "\nrun_id:") : NULL;

	if (run_id == NULL)
		return false;
	run_id += strlen("\nrun_id:");
	status->process = hash_bytes_extended((const unsigned char *) run_id, (int) strnlen(run_id, RUN_ID_LEN), 0);
	status->has_migrated_atomically = calls_of(reply->str, "cluster|syncslots") > 0;
	status->has_resharded = status->has_migrated_atomically || calls_of(reply->str, "cluster|setslot") > 0;
	for (const char *line = strstr(reply->str, "\ndb"); line; line = strstr(line + 1, "\ndb"))
		status->has_other_database |= line[strlen("\ndb")] != '0';
	status->moves = 0;
	for (size_t i = 0; i < lengthof(moving_commands); i++)
		status->moves += calls_of(reply->str, moving_commands[i]);
	status->arrivals = calls_of(reply->str, "restore-asking");
	status->departures = calls_of(reply->str, "migrate");

	/* Keys that came one by one may have left atomically. */
	if (status->arrivals > 0)
		status->departures += calls_of(reply->str, "cluster|syncslots");
	status->fcalls = calls_of(reply->str, "fcall") + calls_of(reply->str, "fcall_ro");
	return true;
}

static List *
split(const char *text, const char *separators)
{
	List	   *parts = NIL;
	char	   *rest;

	for (char *part = strtok_r(pstrdup(text), separators, &rest); part; part = strtok_r(NULL, separators, &rest))
		parts = lappend(parts, part);
	return parts;
}

static bool
has_flag(List *fields, const char *flag)
{
	return list_length(fields) >= FIELD_SLOTS &&
		strstr(psprintf(",%s,", (char *) list_nth(fields, FIELD_FLAGS)), psprintf(",%s,", flag)) != NULL;
}

static void
note_open(MlcNodeStatus *status, int hash_slot)
{
	status->open_slot = hash_slot;
	if (hash_slot >= 0 && hash_slot < MLC_SLOTS)
		status->open_slots[hash_slot / 8] |= 1 << (hash_slot % 8);
}

bool
mlc_node_has_open(const MlcNodeStatus *status, int hash_slot)
{
	return (status->open_slots[hash_slot / 8] & (1 << (hash_slot % 8))) != 0;
}

bool
mlc_node_read_nodes(MlcNodeStatus *status, const MlcReply *reply)
{
	foreach_ptr(char, line, reply && reply->type == MLC_REPLY_STRING ? split(reply->str, "\r\n") : NIL)
	{
		List	   *fields = split(line, " ");

		if (!has_flag(fields, "myself"))
			continue;
		status->slots = 0;
		status->open_slot = MLC_NO_SLOT;
		memset(status->open_slots, 0, sizeof(status->open_slots));

		/* Open slots come last, as in "[93->-ID]". */
		foreach_ptr(char, range, has_flag(fields, "master") ? list_copy_tail(fields, FIELD_SLOTS) : NIL)
		{
			if (range[0] == '[')
				note_open(status, (int) strtol(range + 1, NULL, 10));
			if (range[0] != '[' || status->slots != 0)
				status->slots = hash_bytes_extended((unsigned char *) range, (int) strlen(range), status->slots);
		}
		status->epoch = status->slots != 0 ? strtou64(list_nth(fields, FIELD_EPOCH), NULL, 10) : 0;
		return true;
	}
	return false;
}

void
mlc_node_begin_status(MlcNodeStatus *status, MlcConn *conn)
{
	memset(status, 0, sizeof(MlcNodeStatus));
	strlcpy(status->host, mlc_conn_host(conn), sizeof(status->host));
	status->port = mlc_conn_port(conn);
	status->open_slot = status->stray_slot = MLC_NO_SLOT;
}

bool
mlc_node_ask(MlcConn *conn, MlcNodeStatus *status)
{
	mlc_node_begin_status(status, conn);
	(void) mlc_node_read_info(status, mlc_call_ask(conn, mlc_node_info_call()));
	return mlc_node_read_nodes(status, mlc_call_ask(conn, mlc_node_nodes_call()));
}

MlcCall *
mlc_node_keyspace_call(void)
{
	return mlc_call_simple("s", "INFO", "replication", "keyspace", NULL);
}

void
mlc_node_read_keyspace(MlcNodeStatus *status, const MlcReply *reply)
{
	if (status->slots != 0 || reply->type != MLC_REPLY_STRING)
		return;

	/* Valkey's other databases hold no keys of ours. */
	if (strstr(reply->str, "\nrole:master") && strstr(reply->str, "\ndb0:keys="))
		status->stray_slot = MLC_ANY_SLOT;
}

bool
mlc_node_may_be_giving(MlcConn *conn, const MlcNodeStatus *was)
{
	MlcNodeStatus is = *was;

	return was->open_slot != MLC_NO_SLOT || !mlc_node_read_info(&is, mlc_call_ask(conn, mlc_node_info_call())) ||
		!mlc_node_is_unchanged(was, &is);
}

static bool
writes_plain_aof(MlcConn *conn)
{
	MlcReply   *reply = mlc_command_simple(conn, "CONFIG", "GET", "aof-use-rdb-preamble", NULL);

	if (reply == NULL)
		return true;
	return mlc_call_fits(reply, "[ss") && strcmp(reply->elements[1]->str, "no") == 0;
}

bool
mlc_node_may_have_loaded_keys(MlcConn *conn)
{
	MlcReply   *reply = mlc_command_simple(conn, "INFO", "persistence", NULL);

	if (reply == NULL || reply->type != MLC_REPLY_STRING)
		return true;
	if (strstr(reply->str, "\nrdb_last_load_keys_loaded:0\r") == NULL)
		return true;
	if (strstr(reply->str, "\naof_enabled:1\r") == NULL)
		return false;

	/*
	 * That count omits an AOF's commands.  A process that found no AOF has no
	 * base until it rewrites.
	 */
	if (strstr(reply->str, "\naof_base_size:0\r") == NULL)
		return true;

	/* Without a preamble, the base that it has found may be empty. */
	return writes_plain_aof(conn);
}

/* The address is "ip:port@bus port,host name,further fields".  Returns "" if it has no name. */
static char *
host_name_of(List *fields)
{
	const char *comma = strchr(list_nth(fields, FIELD_ADDRESS), ',');

	return comma ? pnstrdup(comma + 1, strcspn(comma + 1, ",")) : pstrdup("");
}

/* NULL: it has no address. */
static MlcNamedNode *
named_node(List *fields, bool prefers_name)
{
	const char *address = list_nth(fields, FIELD_ADDRESS);
	char	   *ip = pnstrdup(address, strcspn(address, "@"));
	char	   *colon = strrchr(ip, ':');
	char	   *name = host_name_of(fields);
	MlcNamedNode *node = palloc0(sizeof(MlcNamedNode));

	if (colon == NULL)
		return NULL;
	*colon = '\0';
	node->id = linitial(fields);
	node->address.host = name[0] != '\0' && (prefers_name || ip[0] == '\0') ? name : ip;
	node->address.port = (int) strtol(colon + 1, NULL, 10);
	return node->address.host[0] != '\0' && node->address.port != 0 ? node : NULL;
}

List *
mlc_node_slotless_masters(const char *text, const char *asked)
{
	List	   *slotless = NIL;
	List	   *masters = NIL;
	bool		prefers_names = false;

	foreach_ptr(char, line, split(text, "\r\n"))
	{
		List	   *fields = split(line, " ");

		/* If this node goes by its host name, so do the others. */
		if (has_flag(fields, "myself"))
			prefers_names = strcmp(host_name_of(fields), asked) == 0;
		if (has_flag(fields, "fail") || has_flag(fields, "fail?"))
			continue;
		if (list_length(fields) == FIELD_SLOTS && has_flag(fields, "master"))
			slotless = lappend(slotless, fields);
	}
	foreach_ptr(List, fields, slotless)
	{
		MlcNamedNode *node = named_node(fields, prefers_names);

		if (node)
			masters = lappend(masters, node);
	}
	return masters;
}

bool
mlc_node_is_unchanged(const MlcNodeStatus *was, const MlcNodeStatus *is)
{
	if (was->process != is->process || was->slots != is->slots)
		return false;
	if (MLC_FAULT_SKIP("cluster-counted"))
		return true;
	return was->epoch == is->epoch && was->moves == is->moves && was->arrivals == is->arrivals &&
		was->departures == is->departures && was->fcalls <= is->fcalls;
}

MlcNodeStatus *
mlc_node_find(List *statuses, uint64 process)
{
	foreach_ptr(MlcNodeStatus, status, statuses)
	{
		if (status->process == process)
			return status;
	}
	return NULL;
}

#define NUMBER " " UINT64_FORMAT

/* Stored records have a number in the place of the 0, which nothing reads. */
char *
mlc_node_print(List *statuses)
{
	StringInfo	text = makeStringInfo();

	foreach_ptr(MlcNodeStatus, status, statuses)
		appendStringInfo(text, "\n%s %d %d %d" NUMBER NUMBER NUMBER NUMBER " 0" NUMBER NUMBER NUMBER, status->host,
						 status->port, status->is_target, status->open_slot, status->process, status->moves, status->arrivals,
						 status->departures, status->slots, status->epoch, status->foreign_keys);
	return text->data;
}

MlcNodeStatus *
mlc_node_parse(char *line)
{
	MlcNodeStatus *status = palloc0(sizeof(MlcNodeStatus));
	char	   *at = strchr(line, ' ');
	uint64		unused;
	uint64	   *numbers[] = {
		&status->process, &status->moves, &status->arrivals, &status->departures, &unused, &status->slots,
		&status->epoch, &status->foreign_keys
	};

	if (at == NULL)
		return NULL;
	*at++ = '\0';
	strlcpy(status->host, line, sizeof(status->host));
	status->port = (int) strtol(at, &at, 10);
	status->is_target = strtol(at, &at, 10) != 0;
	note_open(status, (int) strtol(at, &at, 10));
	status->stray_slot = MLC_NO_SLOT;
	for (size_t i = 0; i < lengthof(numbers); i++)
	{
		if (*at != ' ')
			return NULL;
		*numbers[i] = strtou64(at, &at, 10);
	}
	return status;
}
