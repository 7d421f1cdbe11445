/*-------------------------------------------------------------------------
 *
 * redis/members.c
 *	  Knows a Redis Cluster by the ids of its nodes.
 *
 * An address may pass to a node of another cluster, as a pod's does.  So the relay stores the nodes of
 * each map that it takes, and every process refuses a map or a connection whose CLUSTER SLOTS names none
 * of them.  One id in common is enough, so all nodes can be replaced in turn.
 *
 * The file begins with the timeline.  A standby's copy is as old as its base backup, so it counts
 * neither during recovery nor after a promotion.
 *
 * Locks: that of shm/trouble.  Must not: touch catalogs, or talk to Redis.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xlog.h"
#include "base/list.h"
#include "base/strings.h"
#include "common/hashfn.h"
#include "miscadmin.h"
#include "redis/datafile.h"
#include "redis/members.h"
#include "shm/trouble.h"

/* A range of CLUSTER SLOTS is the first and last hash slot, the master, and its replicas. */
#define FIRST_NODE 2

/*
 * No endpoint means the host that was asked.  "?" stands for a host name that was not announced, and
 * the node's address is then among its further properties.
 */
const char *
mlc_members_host(const MlcReply *node, const char *asked)
{
	MlcReply   *host = node->elements[0];
	const char *ip = node->nelements > 3 ? mlc_reply_field(node->elements[3], "ip") : NULL;

	if (host->type != MLC_REPLY_STRING || host->len == 0)
		return asked;
	if (strcmp(host->str, "?") != 0)
		return host->str;
	return ip && ip[0] != '\0' ? ip : asked;
}

/* Adds a node's line to a list of them, unless it is there or the node has no id. */
static List *
add_line(List *lines, const MlcReply *node, const char *asked)
{
	const MlcReply *id = node->nelements > 2 ? node->elements[2] : NULL;

	if (id == NULL || id->type != MLC_REPLY_STRING || id->len == 0)
		return lines;
	foreach_ptr(char, line, lines)
	{
		if (strncmp(line, id->str, id->len) == 0 && line[id->len] == ' ')
			return lines;
	}
	return lappend(lines, psprintf("%s %s %d", id->str, mlc_members_host(node, asked), (int) node->elements[1]->integer));
}

char *
mlc_members_read(const MlcReply *slots, const char *asked)
{
	StringInfo	members = makeStringInfo();
	List	   *lines = NIL;

	for (size_t i = 0; i < slots->nelements; i++)
	{
		const MlcReply *range = slots->elements[i];

		for (size_t k = FIRST_NODE; k < range->nelements; k++)
			lines = add_line(lines, range->elements[k], asked);
	}

	/* Nodes list replicas in different orders, which must not cost a write. */
	mlc_strings_sort(lines);
	foreach_ptr(char, line, lines)
		appendStringInfo(members, "\n%s", line);
	return members->data;
}

bool
mlc_members_overlap(const char *a, const char *b)
{
	for (const char *line = strchr(a, '\n'); line; line = strchr(line + 1, '\n'))
	{
		if (strstr(b, pnstrdup(line, strcspn(line, " ") + 1)))
			return true;
	}
	return false;
}

List *
mlc_members_addresses(const char *members)
{
	List	   *addresses = NIL;
	char	   *rest;

	for (char *line = strtok_r(pstrdup(members), "\n", &rest); line; line = strtok_r(NULL, "\n", &rest))
	{
		char	   *before_host = strchr(line, ' ');
		char	   *before_port = strrchr(line, ' ');
		MlcSeed    *address;

		if (before_host == before_port)
			continue;
		*before_port = '\0';
		address = palloc(sizeof(MlcSeed));
		address->host = before_host + 1;
		address->port = (int) strtol(before_port + 1, NULL, 10);
		addresses = lappend(addresses, address);
	}
	return addresses;
}

uint64
mlc_members_key(Oid serverid, uint64 place)
{
	return hash_combine64(place, serverid) | 1;
}

static char *
path_of(uint64 key, const char *ending)
{
	return psprintf(MLC_DATA_DIRECTORY "/%016llx.%s", (unsigned long long) key, ending);
}

char *
mlc_members_known(uint64 key)
{
	char	   *members;

	if (key == 0 || RecoveryInProgress())
		return NULL;
	if (strtou64(mlc_datafile_read(path_of(key, "nodes"))->data, &members, 10) != GetWALInsertionTimeLine())
		return NULL;
	return members[0] == '\n' ? members : NULL;
}

void
mlc_members_store(uint64 key, const char *members)
{
	const char *known = mlc_members_known(key);
	StringInfo	content;

	if (strcmp(known ? known : "", members) == 0)
		return;
	content = makeStringInfo();
	appendStringInfo(content, "%u%s", GetWALInsertionTimeLine(), members);
	mlc_datafile_write(path_of(key, "nodes"), path_of(key, "tmp"), content);
}

void
mlc_members_forget(uint64 key)
{
	mlc_datafile_remove(path_of(key, "tmp"));
	mlc_datafile_remove(path_of(key, "nodes"));
}

char *
mlc_members_refuse(const char *known, const char *members, const char *host, int port)
{
	char	   *address;

	if (known == NULL || mlc_members_overlap(known, members))
		return NULL;
	address = psprintf("%s:%d", host, port);
	if (OidIsValid(MyDatabaseId))
		(void) mlc_trouble_report(MyDatabaseId, MLC_FINDING_OTHER_CLUSTER, address,
								  "The Redis at this address knows none of the nodes of mlcache's cluster, so mlcache writes nothing to it.",
								  "If a server's url names this address, update the url. If you have rebuilt the cluster or replaced all its nodes, stop the old nodes and call mlcache.take_over() with the server's name.");
	return psprintf("Redis at %s belongs to another cluster", address);
}
