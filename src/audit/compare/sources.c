/*-------------------------------------------------------------------------
 *
 * audit/compare/sources.c
 *	  Gives a comparison the keys of a template: those in Redis, or those that a caller has handed over.
 *
 * Both go page by page, so memory does not grow with the number of keys, and both show progress.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "audit/compare/sources.h"
#include "base/list.h"
#include "ddl/ready.h"
#include "miscadmin.h"
#include "redis/cluster.h"
#include "shm/progress.h"
#include "utils/memutils.h"

static bool
name_copy(MlcCopy *copy, MlcWalk *walk, const char *name, size_t len)
{
	bool		is_guard;

	return mlc_copy_name(copy, walk->rule, name, len, &is_guard) && !is_guard;
}

void
mlc_sources_names(MlcComparison *comparison, MlcWalk *walk, MlcRemote *remote, MlcReply **names, size_t n)
{
	MlcCopy    *copies = palloc(sizeof(MlcCopy) * n);
	int			picked = 0;

	for (size_t i = 0; i < n; i++)
	{
		MlcCopy    *copy = &copies[picked];

		if (!name_copy(copy, walk, names[i]->str, names[i]->len) || mlc_seen_has(&walk->seen, copy->hash) ||
			!mlc_walk_is_ours(walk, copy) || !mlc_walk_in_sample(walk->audit, copy->key, copy->keylen))
			continue;
		mlc_seen_add(&walk->seen, copy->hash);
		picked++;
	}
	mlc_comparison_look(comparison, remote, copies, picked);
	remote->compared += picked;
}

/*
 * A step of the scan may find few keys, and a query costs as much as its table has partitions.
 * So the names wait for a full page.  Returns the progress that it has made, at most what is left.
 */
static int64
scan_node(MlcComparison *comparison, MlcWalk *walk, MlcRemote *remote, const char *glob, int64 left)
{
	MemoryContext context = AllocSetContextCreate(CurrentMemoryContext, "mlcache names", ALLOCSET_DEFAULT_SIZES);
	MlcReply   *names[MLC_COMPARISON_PAGE];
	MlcScan		scan = {0};
	int64		done = 0;
	size_t		n = 0;

	while (mlc_cursor_loop(&scan, true))
	{
		int64		step = Min(MLC_COMPARISON_PAGE, left - done);
		MlcRemotePage page;
		MemoryContext old;

		mlc_remote_ask_page(remote, &scan.cursor, glob, MLC_COMPARISON_PAGE);
		mlc_remote_page(remote, &scan.cursor, &page);
		old = MemoryContextSwitchTo(context);
		for (size_t i = 0; i < page.n; i++)
		{
			names[n] = palloc0(sizeof(MlcReply));
			names[n]->len = page.names[i]->len;
			names[n]->str = memcpy(palloc0(names[n]->len + 1), page.names[i]->str, names[n]->len);
			if (++n < MLC_COMPARISON_PAGE)
				continue;
			mlc_sources_names(comparison, walk, remote, names, n);
			MemoryContextReset(context);
			n = 0;
		}
		if (scan.cursor.done)
			mlc_sources_names(comparison, walk, remote, names, n);
		else
			mlc_comparison_confirm(comparison);
		MemoryContextSwitchTo(old);
		mlc_progress_add(step);
		done += step;
	}
	MemoryContextDelete(context);
	return done;
}

/* Such a replica goes on serving the values that it had. */
static void
refuse_cut_off_replica(MlcRemote *remote)
{
	MlcCommand	cmd;
	MlcReply   *info;

	mlc_command_init(&cmd);
	mlc_command_add_cstr(&cmd, "INFO");
	mlc_command_add_cstr(&cmd, "replication");
	info = linitial(mlc_remote_commands(remote, list_make1(&cmd)));
	if (info->type == MLC_REPLY_STRING && strstr(info->str, "\nmaster_link_status:down"))
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("this Redis is a replica that has lost its master"),
				 errhint("Compare with the master.")));
}

/* With cluster-require-full-coverage off, the other masters answer as if nothing were missing. */
static void
warn_of_missing_slots(const MlcServer *server)
{
	char	   *error;
	MlcClusterMap *map = mlc_cluster_ask(&server->options, NULL, NULL, &error, NULL);
	int			served = 0;

	/* mlc_remote_nodes() reports a cluster that does not answer. */
	if (map == NULL)
		return;
	for (int slot = 0; slot < MLC_SLOTS; slot++)
		served += map->owner[slot] != MLC_NO_NODE;
	if (served < MLC_SLOTS)
		ereport(WARNING,
				(errmsg("the counts for Redis Cluster \"%s\" are from %d of its %d hash slots", server->name, served, MLC_SLOTS),
				 errdetail("The other hash slots have no master.")));
}

void
mlc_sources_scan(MlcComparison *comparison, MlcWalk *walk, MlcLink *server, const char *activity)
{
	StringInfo	glob = makeStringInfo();
	List	   *remotes = NIL;
	int64		total = 0;
	int64		done = 0;

	if (mlc_link_is_cluster(server))
	{
		/* The session's map may lack a master that has joined since. */
		mlc_link_moved(server);
		warn_of_missing_slots(mlc_server_load(server->serverid));
	}
	foreach_ptr(MlcLink, node, mlc_remote_nodes(server, walk->audit->timeout))
	{
		MlcRemote  *remote = palloc(sizeof(MlcRemote));

		mlc_remote_open(remote, node, walk->audit->timeout);
		mlc_ready_check_whole(mlc_server_load(server->serverid), node->conn);
		refuse_cut_off_replica(remote);
		total += mlc_remote_size(remote);
		remotes = lappend(remotes, remote);
	}
	mlc_key_glob(walk->rule->template, glob);
	mlc_seen_begin(&walk->seen);
	mlc_progress_begin(activity, walk->rule->relid, total);
	foreach_ptr(MlcRemote, remote, remotes)
		done += scan_node(comparison, walk, remote, glob->data, total - done);
	mlc_comparison_end_look(comparison);
	mlc_progress_total(done + comparison->nsuspects);
}

int64
mlc_sources_given(MlcComparison *comparison, MlcWalk *walk)
{
	JsonbIterator *iterator = JsonbIteratorInit(&comparison->given->root);
	MlcCopy    *copies = palloc(sizeof(MlcCopy) * MLC_COMPARISON_PAGE);
	MemoryContext context = AllocSetContextCreate(CurrentMemoryContext, "mlcache given values", ALLOCSET_DEFAULT_SIZES);
	MemoryContext old = MemoryContextSwitchTo(context);
	int64		total = JB_ROOT_COUNT(comparison->given);
	int64		unmatched = 0;
	JsonbValue	name;
	JsonbValue	value;

	mlc_progress_begin("compare", walk->rule->relid, total);
	(void) JsonbIteratorNext(&iterator, &value, true);
	for (int64 done = 0; done < total; done += MLC_COMPARISON_PAGE)
	{
		int64		step = Min(MLC_COMPARISON_PAGE, total - done);
		int			picked = 0;

		CHECK_FOR_INTERRUPTS();
		for (int i = 0; i < step; i++)
		{
			(void) JsonbIteratorNext(&iterator, &name, true);
			(void) JsonbIteratorNext(&iterator, &value, true);
			if (!name_copy(&copies[picked], walk, name.val.string.val, name.val.string.len))
				unmatched++;
			else if (mlc_walk_in_sample(walk->audit, name.val.string.val, name.val.string.len))
				picked++;
		}
		mlc_comparison_look(comparison, NULL, copies, picked);
		mlc_progress_add(step);
		MemoryContextReset(context);
	}
	mlc_comparison_end_look(comparison);
	mlc_progress_total(total + comparison->nsuspects);
	MemoryContextSwitchTo(old);
	MemoryContextDelete(context);
	return unmatched;
}
