/*-------------------------------------------------------------------------
 *
 * commit/marks.c
 *	  The commands of a strong commit: marks, and their end.
 *
 * What a transaction changed is sorted out by server, and each server gets its
 * calls: quarantines for now, and releases that are made at the same time,
 * since nothing may fail or be allocated once the transaction has committed;
 * only their version is filled in then.  Of rows that are written through so
 * much goes along as a socket takes at once.
 *
 * Everything lives in the current context, TopTransactionContext.  Must not:
 * talk to a server (commit/strong.c does).
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "base/grow.h"
#include "base/guc.h"
#include "commit/marks.h"
#include "miscadmin.h"
#include "port/pg_bitutils.h"
#include "redis/calls_across.h"
#include "redis/calls_strong.h"

#define KEYS_A_CALL 500

/*
 * A release leaves its version in each guard until the relay comes by, which saves a hot key
 * one load.  For a rule with more keys than this, those guards could evict entries.
 */
#define MAX_TOLD_KEYS 32

/* Read by relay/sweep. */
void
mlc_marks_name_owner(char *owner)
{
	static char suffix[18];
	static int	pid = 0;
	uint64		xid = U64FromFullTransactionId(GetTopFullTransactionId());

	if (pid != MyProcPid)
	{
		uint64		nonce;

		if (!pg_strong_random(&nonce, sizeof(nonce)))
			ereport(ERROR,
					(errcode(ERRCODE_INTERNAL_ERROR),
					 errmsg("could not generate a random nonce")));
		snprintf(suffix, sizeof(suffix), "-%016llx", (unsigned long long) nonce);
		pid = MyProcPid;
	}
	for (int shift = pg_leftmost_one_pos64(xid) / 4 * 4; shift >= 0; shift -= 4)
		*owner++ = "0123456789abcdef"[(xid >> shift) & 15];
	memcpy(owner, suffix, sizeof(suffix));
}

/* Commands point to the name, so its length must stay. */
void
mlc_marks_rename_owner(MlcStrongCommit *commit)
{
	char	   *last = commit->owner + strlen(commit->owner) - 1;

	*last = *last == '0' ? '1' : '0';
}

MlcStrongServer *
mlc_marks_new_server(MlcStrongCommit *commit, MlcLink *link)
{
	MlcStrongServer *server;

	if (commit->servers == NULL)
		commit->servers = palloc(sizeof(MlcStrongServer));
	else
		commit->servers = repalloc(commit->servers,
								   sizeof(MlcStrongServer) * (commit->nservers + 1));
	server = &commit->servers[commit->nservers++];
	memset(server, 0, sizeof(*server));
	server->link = link;
	server->degrade = server->tell = true;
	return server;
}

MlcStrongServer *
mlc_marks_server(MlcStrongCommit *commit, MlcLink *link)
{
	for (int i = 0; i < commit->nservers; i++)
		if (commit->servers[i].link == link)
			return &commit->servers[i];
	return mlc_marks_new_server(commit, link);
}

void
mlc_marks_add_key(MlcStrongCommit *commit, MlcStrongServer *server,
				  const MlcStrongKey *key)
{
	MlcStrongKey *mine;

	server->keys = mlc_grow(CurrentMemoryContext, server->keys, server->nkeys,
							&server->size, sizeof(MlcStrongKey));
	mine = &server->keys[server->nkeys++];
	*mine = *key;

	if (!commit->writes_through ||
		server->payloads + key->payloadlen > MLC_STRONG_PAYLOADS)
		mine->payload = NULL;
	else
		server->payloads += key->payloadlen;
}

static bool
is_closing(MlcStrongRule *rule)
{
	return rule->all || rule->nkeys > mlc_quarantine_max_keys;
}

static bool
tells_version(const MlcStrongRule *rule)
{
	return !rule->degrade && rule->nkeys <= MAX_TOLD_KEYS;
}

/*
 * What all keys of a rule begin with, as far as that is the same in every
 * encoding.  NULL if this transaction has removed the rule.
 */
static char *
prefix_of(int32 id)
{
	MlcRule    *rule = mlc_rule_by_id(id);
	MlcKeyPart *first;
	int			len = 0;

	if (rule == NULL || rule->template->nparts == 0)
		return NULL;
	first = &rule->template->parts[0];
	while (!first->is_column && len < first->len && !IS_HIGHBIT_SET(first->text[len]))
		len++;
	return pnstrdup(first->text, len);
}

static void
add_rule(MlcStrongCommit *commit, MlcLink *link, MlcStrongRule *rule)
{
	MlcStrongServer *server = mlc_marks_server(commit, link);
	char	   *prefix = is_closing(rule) && !rule->servers_too ? prefix_of(rule->id) : NULL;

	server->degrade &= rule->degrade;
	server->tell &= tells_version(rule);
	if (prefix)
		server->prefixes = lappend(server->prefixes, prefix);
	else if (is_closing(rule))
		server->close = true;
	for (int i = 0; i < rule->nkeys && !is_closing(rule); i++)
		mlc_marks_add_key(commit, server, &rule->keys[i]);
}

/*
 * The same for a cluster: each key is its master's.  Where no node tells who
 * that is, it is the cluster's, which nobody reaches.
 */
static void
add_cluster_rule(MlcStrongCommit *commit, MlcLink *whole, MlcStrongRule *rule)
{
	List	   *nodes = NIL;
	ListCell   *lc;

	if (is_closing(rule))
	{
		mlc_link_moved(whole);
		nodes = mlc_link_nodes(whole);
		if (nodes == NIL)
			nodes = list_make1(whole);
	}
	foreach(lc, nodes)
		add_rule(commit, lfirst(lc), rule);
	for (int i = 0; i < rule->nkeys && nodes == NIL; i++)
	{
		MlcLink    *node = mlc_link_node(whole, rule->keys[i].key,
										 rule->keys[i].len);
		MlcStrongServer *server = mlc_marks_server(commit, node ? node : whole);

		server->degrade &= rule->degrade;
		server->tell &= tells_version(rule);
		mlc_marks_add_key(commit, server, &rule->keys[i]);
	}
}

void
mlc_marks_add_rule(MlcStrongCommit *commit, MlcLink *link, MlcStrongRule *rule)
{
	if (mlc_link_is_whole(link))
		add_cluster_rule(commit, link, rule);
	else
		add_rule(commit, link, rule);
}

static int
by_key(const void *a, const void *b)
{
	const MlcStrongKey *x = a;
	const MlcStrongKey *y = b;
	int			order = memcmp(x->key, y->key, Min(x->len, y->len));

	return order != 0 ? order : (x->len > y->len) - (x->len < y->len);
}

/* Two rules may give one key; neither of them has its row then. */
static void
sort_keys(MlcStrongServer *server)
{
	int			n = 0;

	if (server->nkeys < 2)
		return;
	qsort(server->keys, server->nkeys, sizeof(MlcStrongKey), by_key);
	for (int i = 1; i < server->nkeys; i++)
		if (by_key(&server->keys[n], &server->keys[i]) != 0)
			server->keys[++n] = server->keys[i];
		else
			server->keys[n].payload = NULL;
	server->nkeys = n + 1;
}

/* For a release: what is to be put there, once the commit is visible. */
static MlcArgs *
rows_of(MlcStrongServer *server, int from, int n)
{
	MlcArgs    *cmd = mlc_call_args(NULL, 0);

	for (int i = from; i < from + n; i++)
	{
		MlcStrongKey *key = &server->keys[i];

		if (key->payload)
			mlc_command_add_int(cmd, key->ttl);
		else
			mlc_command_add_cstr(cmd, "");
		mlc_command_add(cmd, key->payload ? key->payload : "",
						key->payload ? key->payloadlen : 0);
	}
	return cmd;
}

static bool
has_payloads(MlcStrongServer *server, int from, int n)
{
	for (int i = from; i < from + n; i++)
		if (server->keys[i].payload)
			return true;
	return false;
}

bool
mlc_marks_go_across(const MlcStrongServer *server)
{
	return mlc_link_is_cluster(server->link) && !server->by_guard && server->nkeys > 1;
}

/* Only a call that declares its key is redirected, so each guard that is followed has its own. */
int
mlc_marks_keys_a_call(const MlcStrongServer *server)
{
	return server->by_guard ? 1 : KEYS_A_CALL;
}

static MlcArgs *
guard_of(MlcStrongKey *key)
{
	StringInfoData guard;

	initStringInfo(&guard);
	mlc_key_guard(key->key, key->len, &guard);
	return mlc_call_args(guard.data, guard.len);
}

/* Closes the server as a whole, or else the rules that have prefixes. */
static void
lay_out_close(MlcStrongCommit *commit, MlcStrongServer *server)
{
	const char *ns = server->link->ns;

	if (server->close)
		server->prefixes = NIL;
	server->quarantines[server->ncalls++] = server->close ? mlc_call_close(ns, commit->owner)->cmd :
		mlc_call_close_keys(ns, commit->owner, server->prefixes)->cmd;
	server->reopen = mlc_call_reopen(ns, "", list_make1(commit->owner))->cmd;
}

/* The quarantine and the release of n keys. */
static void
lay_out_keys(MlcStrongCommit *commit, MlcStrongServer *server, int from, int n)
{
	const char *ns = server->link->ns;
	MlcArgs    *names = mlc_call_args(NULL, 0);
	MlcArgs    *rows = has_payloads(server, from, n) ? rows_of(server, from, n) : NULL;
	MlcCall    *quarantine;
	MlcCall    *release;

	for (int i = from; i < from + n; i++)
		mlc_command_add(names, server->keys[i].key, server->keys[i].len);
	if (server->by_guard)
	{
		/* A removal does not need the entry and the guard on one node. */
		quarantine = mlc_call_quarantine(true, guard_of(&server->keys[from]), ns, commit->owner, rows != NULL);
		release = mlc_call_remove(names, ns, commit->owner);
	}
	else if (mlc_marks_go_across(server))
	{
		quarantine = mlc_call_quarantine_across(names, ns, commit->owner, rows != NULL);
		release = mlc_call_release_across(names, ns, commit->owner, commit->version, server->tell, rows);
	}
	else
	{
		quarantine = mlc_call_quarantine(false, names, ns, commit->owner, rows != NULL);
		release = mlc_call_release(names, ns, commit->owner, commit->version, server->tell, rows);
	}
	server->quarantines[server->ncalls++] = quarantine->cmd;
	server->releases[server->nreleases++] = release->cmd;
}

void
mlc_marks_lay_out(MlcStrongCommit *commit, MlcStrongServer *server)
{
	int			keys = mlc_marks_keys_a_call(server);
	int			calls;

	sort_keys(server);
	calls = (server->nkeys + keys - 1) / keys;
	server->quarantines = palloc_extended(sizeof(MlcCommand) * (calls + 1),
										  MCXT_ALLOC_HUGE);
	server->releases = palloc_extended(sizeof(MlcCommand) * Max(calls, 1),
									   MCXT_ALLOC_HUGE);
	for (int from = 0; from < server->nkeys; from += keys)
		lay_out_keys(commit, server, from, Min(keys, server->nkeys - from));
	if (server->close || server->prefixes != NIL)
		lay_out_close(commit, server);
}

MlcCommand *
mlc_marks_release(MlcStrongServer *server, int i, bool committed)
{
	MlcCommand *cmd = &server->releases[i];
	int			keys = mlc_marks_keys_a_call(server);
	int			n = Min(keys, server->nkeys - i * keys);

	if (!committed && !server->by_guard)
		mlc_call_release_aborted(cmd, mlc_marks_go_across(server) ? n + 1 : n);
	return cmd;
}
