/*-------------------------------------------------------------------------
 *
 * audit/health/eviction.c
 *	  Warns of a rule whose entries can fill a Redis for good.
 *
 * Only an allkeys-* policy evicts entries without a ttl.  Under any other they pile up to
 * maxmemory, and then Redis refuses the writes of everybody who shares it.
 *
 * Must not: talk to Redis while writers are locked out.  So the first change of a rule in a
 * transaction asks for the later ones, too.  If even that is too late, the monitor's last
 * look is used.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "audit/health/eviction.h"
#include "audit/health/history.h"
#include "audit/keys/preview.h"
#include "base/compat.h"
#include "base/list.h"
#include "base/subxact.h"
#include "catalog/pg_class.h"
#include "ddl/locks.h"
#include "ddl/ready.h"
#include "miscadmin.h"
#include "redis/maxmemory.h"
#include "rule/hint.h"
#include "rule/template.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"

#define PATIENCE 1000			/* ms that a Redis may take */

/* What this session has last learned of a server. */
typedef struct ServerMemory
{
	Oid			serverid;
	TimestampTz surveyed_in;	/* the start of that transaction */
	char		policy[24];		/* of a master that can fill up; "": none */
} ServerMemory;

static List *memories = NIL;

static ServerMemory *
memory_of(Oid serverid)
{
	ServerMemory *added;
	MemoryContext old;

	foreach_ptr(ServerMemory, memory, memories)
	{
		if (memory->serverid == serverid)
			return memory;
	}
	old = MemoryContextSwitchTo(TopMemoryContext);
	added = palloc0(sizeof(ServerMemory));
	added->serverid = serverid;
	memories = lappend(memories, added);
	MemoryContextSwitchTo(old);
	return added;
}

static void
note_master(ServerMemory *memory, int64 maxmemory, const char *policy)
{
	if (maxmemory > 0 && policy[0] != '\0' && strncmp(policy, "allkeys-", strlen("allkeys-")) != 0)
		strlcpy(memory->policy, policy, sizeof(memory->policy));
}

static void
ask_server(void *arg)
{
	ServerMemory *memory = arg;
	MlcServer  *server = mlc_server_load(memory->serverid);

	server->options.connect_timeout = Min(server->options.connect_timeout, PATIENCE);
	server->options.timeout = Min(server->options.timeout, PATIENCE);
	memory->policy[0] = '\0';
	foreach_ptr(MlcRedisOptions, options, mlc_ready_nodes(server))
	{
		MlcConn    *conn = mlc_ready_connect(server, options);
		MlcMaxmemory maxmemory;

		(void) mlc_maxmemory_ask(conn, &maxmemory);
		note_master(memory, maxmemory.bytes, maxmemory.policy);
		mlc_conn_close(conn);
	}
}

/* Keeps what is known if the monitor has not seen the server. */
static void
ask_monitor(ServerMemory *memory)
{
	MlcHistory *history = mlc_history_mine(false);
	bool		is_seen = false;

	if (history == NULL)
		return;
	LWLockAcquire(&history->lock, LW_SHARED);
	for (const MlcRedisLook *look = history->looks; look < history->looks + history->nlooks; look++)
	{
		if (look->serverid != memory->serverid || look->policy[0] == '\0')
			continue;
		if (!is_seen)
			memory->policy[0] = '\0';
		is_seen = true;
		note_master(memory, look->max, look->policy);
	}
	LWLockRelease(&history->lock);
}

/* Does the relay know that asking would be in vain? */
static bool
is_down(Oid serverid)
{
	MlcRelayShared *relay = mlc_segment_my_relay();
	MlcTargetStat servers[MLC_MAX_TARGETS];

	if (relay == NULL)
		return false;
	mlc_segment_read_servers(relay, servers);
	for (int i = 0; i < MLC_MAX_TARGETS; i++)
	{
		if (servers[i].serverid == serverid && servers[i].state == MLC_TARGET_DOWN)
			return true;
	}
	return false;
}

void
mlc_eviction_survey(void)
{
	List	   *servers;
	ListCell   *lc;

	if (mlc_shared == NULL)
		return;
	servers = mlc_server_all();
	foreach(lc, servers)
	{
		ServerMemory *memory = memory_of(lfirst_oid(lc));

		if (memory->surveyed_in == GetCurrentTransactionStartTimestamp())
			continue;
		if (mlc_server_aclcheck(memory->serverid, GetUserId(), ACL_USAGE) != ACLCHECK_OK)
			continue;
		memory->surveyed_in = GetCurrentTransactionStartTimestamp();
		if (is_down(memory->serverid) || mlc_locks_block_writers() || mlc_subxact_try(ask_server, memory) != NULL)
			ask_monitor(memory);
	}
}

static const char *
make_hint(const MlcAttach *attach)
{
	const char *key = quote_literal_cstr(attach->key);

	if (attach->action && strcmp(attach->action, "replicate") == 0)
		return "Leave room in Redis for the whole table. Do not set a ttl, since replicated rows that expire are not loaded again.";

	/* A document has a view, or no relation before it is stored. */
	if (!OidIsValid(attach->relid) || get_rel_relkind(attach->relid) == RELKIND_VIEW)
		return psprintf("SELECT mlcache.alter_query(%s, ttl => '1 h');", key);
	return psprintf("SELECT mlcache.alter_rule(%s, %s, ttl => '1 h');", quote_literal_cstr(mlc_hint_table(attach->relid)), key);
}

void
mlc_eviction_warn(const MlcAttach *attach)
{
	/* Rules by tag, and those that only delete, store nothing. */
	if (attach->ttl > 0 || attach->key == NULL || mlc_template_is_verbatim(attach->action))
		return;
	foreach_ptr(ForeignServer, server, mlc_preview_servers(attach))
	{
		const ServerMemory *memory = memory_of(server->serverid);

		if (memory->policy[0] != '\0')
			ereport(WARNING,
					(errmsg("entries of '%s' never expire, and can fill server \"%s\"", attach->key, server->servername),
					 errdetail("That Redis has a maxmemory, and its policy %s evicts no key without a ttl. A full Redis refuses everybody's writes.",
							   memory->policy),
					 errhint("%s", make_hint(attach))));
	}
}
