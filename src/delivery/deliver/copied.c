/*-------------------------------------------------------------------------
 *
 * delivery/deliver/copied.c
 *	  Recognizes a Redis that was filled key by key from another.
 *
 * A snapshot, an AOF and a replica hold the keys of one moment, so the state in them tells which
 * changes they lack.  A copy that is made key by key can have a state that is newer than its entries.
 * So the record of a server (redis/visit.c) names the process that the relay has last served, and any
 * other process at that url must show how it got its keys.  A cluster's record names its own (cluster/record.c).
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "delivery/deliver/copied.h"
#include "redis/node.h"

/* A REPLICAOF that has never worked leaves the offset 1.  A restart keeps an offset, but not the count of bytes. */
static bool
was_promoted(const MlcReply *info)
{
	return mlc_node_info_number(info, "second_repl_offset") > 1 &&
		strcmp(mlc_node_info_field(info, "total_net_repl_input_bytes"), "0") != 0;
}

bool
mlc_copied_is_possible(MlcTarget *target, MlcVisitNote record)
{
	char	   *last = mlc_visit_note(target->server, record);
	MlcReply   *info;

	/* At a new url, a promotion or a restart may have come before the copy. */
	if (last == NULL || last[0] == '\0' || target->lacked_library)
		return true;
	info = mlc_command_simple(target->conn, "INFO", "replication", "stats", "commandstats", NULL);
	if (info == NULL || info->type != MLC_REPLY_STRING)
		return true;

	/*
	 * A replica counts its master's calls too, so in a failover they prove
	 * nothing.
	 */
	if (was_promoted(info))
		return false;

	/* A snapshot holds our function library too, so nobody has to bring that. */
	if (strstr(info->str, "\ncmdstat_function|load") || strstr(info->str, "\ncmdstat_function|restore"))
		return true;

	/*
	 * The nodes of a cluster send keys by RESTORE-ASKING, which this finds
	 * too.
	 */
	if (strstr(info->str, "\ncmdstat_restore"))
		return true;

	/* After an empty start, only commands can have brought the state. */
	return !mlc_node_may_have_loaded_keys(target->conn);
}

/* Names the process and the state in it.  Without INFO, a reloaded library counts as another process. */
static char *
describe(MlcTarget *target)
{
	MlcNodeStatus status = {.process = target->server->options.sentinel ? target->sentinel_process : target->stat->process};

	(void) mlc_node_read_info(&status, mlc_call_ask(target->conn, mlc_node_info_call()));
	return psprintf(UINT64_FORMAT " %d %s ", status.process, target->options.database, target->server->ns);
}

bool
mlc_copied_examine(MlcTarget *target)
{
	/* The records of releases before 1.10 name no process. */
	if (target->server->options.nseeds > 0 || mlc_visit_note(target->server, MLC_NOTE_PROCESS) == NULL)
		return false;
	if (mlc_visit_search_note(MLC_NOTE_PROCESS, describe(target)) != NULL)
		return false;
	return mlc_copied_is_possible(target, MLC_NOTE_PROCESS);
}

void
mlc_copied_trust(MlcTarget *target)
{
	char	   *process = target->server->options.nseeds == 0 ? describe(target) : NULL;

	target->lacked_library = false;
	if (process && mlc_conn_is_open(target->conn))
		mlc_visit_set_note(target->server, MLC_NOTE_PROCESS, process);
}
