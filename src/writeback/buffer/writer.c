/*-------------------------------------------------------------------------
 *
 * writeback/buffer/writer.c
 *	  The Redis servers as a source of batches for the flusher.
 *
 * Each server that a rule with merge rules goes to has a buffer.  In a cluster each
 * master has one, in one of its slots.  When that slot moves the buffer goes with it
 * and is emptied there, and the master gets another.  A buffer that no server leads
 * to any more is emptied over its old connection.  While mlcache.buffer_keys is 0, a
 * server has buffers only until the earlier ones are empty.
 *
 * Locks: none.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/fault.h"
#include "base/guc.h"
#include "base/list.h"
#include "writeback/buffer/describe.h"
#include "writeback/buffer/drain.h"
#include "writeback/buffer/registry.h"
#include "writeback/buffer/report.h"
#include "writeback/buffer/writer.h"
#include "writeback/merge/flush.h"
#include "writeback/merge/table.h"
#include "writeback/merge/transaction.h"
#include "miscadmin.h"
#include "rule/objects.h"
#include "utils/memutils.h"

#define PATIENCE 5000			/* ms until a failure is told, or a buffer
								 * left */
#define MAP_TIMEOUT 250			/* ms that a silent node holds up the flusher */
#define STAMP_MARGIN USECS_PER_SEC	/* by which a stamp of Redis may be off */

static List *buffers = NIL;		/* of MlcBuffer, in TopMemoryContext */
static bool unlocated = true;	/* there may be a buffer that is not among
								 * them */
static bool any_open = false;	/* of the records, at the last survey */

/* ---- which buffers there are ---- */

static MlcBuffer *
find_buffer(uint64 place, int slot)
{
	ListCell   *lc;

	foreach(lc, buffers)
	{
		MlcBuffer  *buffer = lfirst(lc);

		if (buffer->server->place == place && buffer->slot == slot)
			return buffer;
	}
	return NULL;
}

static bool
same_words(List *a, List *b)
{
	ListCell   *x;
	ListCell   *y;

	forboth(x, a, y, b)
		if (strcmp(lfirst(x), lfirst(y)) != 0)
		return false;
	return list_length(a) == list_length(b);
}

/* Gives the buffer a new connection, and copies of all that it must outlive. */
static void
set_up(MlcBuffer *buffer, MlcServer *server, MlcNode *node, List *columns)
{
	MemoryContext old = buffer->context;
	MemoryContext outer;
	MlcRedisOptions options = server->options;
	ListCell   *lc;

	buffer->context = AllocSetContextCreate(TopMemoryContext, "mlcache buffer", ALLOCSET_SMALL_SIZES);
	outer = MemoryContextSwitchTo(buffer->context);
	buffer->server = mlc_server_make(MyDatabaseId, server->serverid, pstrdup(server->name),
									 copyObject(server->settings));
	if (node)
	{
		buffer->node.host = pstrdup(node->host);
		buffer->node.port = node->port;
		mlc_cluster_options(&server->options, node, &options);
	}
	buffer->conn = mlc_conn_create(buffer->context, &options);
	buffer->columns = NIL;
	foreach(lc, columns)
		buffer->columns = lappend(buffer->columns, pstrdup(lfirst(lc)));
	buffer->adopted = false;
	buffer->waiting = NULL;
	MemoryContextSwitchTo(outer);
	if (old)
		MemoryContextDelete(old);
}

static void
want(MlcServer *server, int slot, MlcNode *node, List *columns)
{
	MlcBuffer  *buffer = find_buffer(server->place, slot);

	if (buffer == NULL)
	{
		MemoryContext outer = MemoryContextSwitchTo(TopMemoryContext);

		buffer = palloc0(sizeof(MlcBuffer));
		buffer->slot = slot;
		set_up(buffer, server, node, columns);
		buffers = lappend(buffers, buffer);
		MemoryContextSwitchTo(outer);
	}
	else if (!buffer->wanted &&
			 (!equal(buffer->server->settings, server->settings) ||
			  !same_words(buffer->columns, columns) ||
			  (node && !mlc_cluster_same_node(&buffer->node, node))))
		set_up(buffer, server, node, columns);
	buffer->wanted = true;
}

/* Asks a master that answers, or else the url's nodes.  NULL: nobody tells. */
static MlcClusterMap *
map_of(MlcServer *server)
{
	MlcRedisOptions options = server->options;
	MlcClusterMap *known = palloc0(sizeof(MlcClusterMap));
	MlcConn    *conn = NULL;
	char	   *error;
	ListCell   *lc;

	foreach(lc, buffers)
	{
		MlcBuffer  *buffer = lfirst(lc);

		if (buffer->server->place != server->place || known->nnodes == MLC_MAX_NODES)
			continue;
		known->nodes[known->nnodes++] = buffer->node;
		if (mlc_conn_is_open(buffer->conn) && mlc_conn_pending(buffer->conn) == 0)
			conn = buffer->conn;
	}
	options.connect_timeout = Min(options.connect_timeout, MAP_TIMEOUT);
	options.timeout = Min(options.timeout, MAP_TIMEOUT);
	return mlc_cluster_ask(&options, conn, known, &error, NULL);
}

/* A master takes changes into the first buffer that it has, or into its last slot. */
static void
want_cluster(MlcServer *server, List *columns, List *records)
{
	MlcClusterMap *map = map_of(server);
	bool		served[MLC_MAX_NODES] = {0};
	ListCell   *lc;

	foreach(lc, records)
	{
		MlcBufferRecord *record = lfirst(lc);
		MlcBuffer  *buffer = find_buffer(record->place, record->slot);
		int			owner;

		if (record->place != server->place || record->slot < 0)
			continue;
		owner = map ? map->owner[record->slot] : MLC_NO_NODE;
		if (owner != MLC_NO_NODE)
		{
			want(server, record->slot, &map->nodes[owner], served[owner] ? NIL : columns);
			served[owner] = true;
		}
		else if (buffer)
			buffer->wanted = true;
		else
		{
			record->open = false;	/* so that it does not count as left */
			unlocated = true;
		}
	}
	for (int slot = MLC_SLOTS - 1; map && slot >= 0; slot--)
	{
		int			owner = map->owner[slot];

		if (owner == MLC_NO_NODE || served[owner])
			continue;
		want(server, slot, &map->nodes[owner], columns);
		served[owner] = true;
	}
}

/* Ties an open record to its buffer, or gives it up if there is none. */
static void
match_record(MlcBufferRecord *record)
{
	MlcBuffer  *buffer = find_buffer(record->place, record->slot);

	if (buffer && buffer->id[0] == '\0')
	{
		strlcpy(buffer->id, record->id, sizeof(buffer->id));
		strlcpy(buffer->writer, record->writer, sizeof(buffer->writer));
		buffer->accounted = record->changes;
	}
	if (record->open && (buffer == NULL || strcmp(buffer->id, record->id) != 0))
	{
		mlc_transaction_begin();
		mlc_registry_close(record->id, false);
		mlc_drain_commit();
		mlc_buffer_report_left(record->writer);
	}
}

static bool
has_work(void)
{
	return buffers != NIL || any_open;
}

static void
forget(MlcBuffer *buffer)
{
	buffers = list_delete_ptr(buffers, buffer);
	MemoryContextDelete(buffer->context);
	pfree(buffer);
}

/* What we know of buffers is void once the extension has been dropped. */
static List *
open_records(void)
{
	static Oid	known = InvalidOid;
	Oid			registry = mlc_merge_relid("buffer");

	while (registry != known && buffers != NIL)
		forget(linitial(buffers));
	known = registry;
	return mlc_objects_are_current() ? mlc_registry_all_open() : NIL;
}

static bool
needs_buffers(const MlcServer *server, List *records)
{
	bool		is_emptied = false;

	if (mlc_buffer_keys > 0)
		return true;
	foreach_ptr(MlcBuffer, buffer, buffers)
	{
		if (buffer->server->place != server->place)
			continue;
		if (!buffer->adopted || buffer->keeps)
			return true;
		is_emptied = true;
	}
	if (is_emptied)
	{
		mlc_registry_close_inherited(server);
		return false;
	}
	foreach_ptr(MlcBufferRecord, record, records)
	{
		if (record->place == server->place)
			return true;
	}
	return false;
}

static void
survey(void)
{
	List	   *servers = NIL;
	List	   *columns = NIL;
	List	   *records;
	List	   *inherited = NIL;
	ListCell   *lc;
	ListCell   *lc2;

	mlc_transaction_begin();
	records = open_records();
	any_open = records != NIL;
	foreach(lc, mlc_server_all())
	{
		MlcServer  *server = mlc_server_find(lfirst_oid(lc));
		List	   *words = server ? mlc_describe_columns(server->name) : NIL;

		if (words == NIL)
			continue;
		inherited = list_concat(inherited, mlc_registry_inherited(server));
		if (!needs_buffers(server, list_concat_copy(records, inherited)))
			continue;
		servers = lappend(servers, server);
		columns = lappend(columns, words);
	}
	mlc_drain_commit();

	unlocated = false;
	foreach(lc, buffers)
		((MlcBuffer *) lfirst(lc))->wanted = false;
	forboth(lc, servers, lc2, columns)
	{
		MlcServer  *server = lfirst(lc);

		if (server->options.nseeds > 0)
			want_cluster(server, lfirst(lc2), list_concat_copy(records, inherited));
		else
			want(server, -1, NULL, lfirst(lc2));
	}
	foreach(lc, records)
		match_record(lfirst(lc));
}

/* ---- a turn ---- */

/* Notes how a try went.  Returns true if it has been failing for long. */
static bool
is_overdue(MlcBuffer *buffer, bool good)
{
	TimestampTz now = GetCurrentTimestamp();

	if (good || buffer->failing_since == 0)
		buffer->failing_since = good ? 0 : now;
	return !good && TimestampDifferenceExceeds(buffer->failing_since, now, PATIENCE);
}

static MlcTurn
leave(MlcBuffer *buffer)
{
	if (buffer->id[0] && !mlc_drain_leave(buffer) && !is_overdue(buffer, false))
	{
		buffer->raised = false;
		return MLC_TURN_STUCK;
	}
	forget(buffer);
	return MLC_TURN_DONE;
}

/* Stuck: it may hold changes that could not be applied. */
static MlcTurn
serve(MlcBuffer *buffer, MlcDrainTask task)
{
	MlcStamp	began = mlc_flush_stamp();
	bool		good;

	buffer->raised = true;
	if (!buffer->wanted)
		return leave(buffer);
	good = mlc_drain_tend(buffer, buffers, task);
	buffer->raised = false;
	if (buffer->id[0] == '\0')
		return MLC_TURN_DONE;
	if (is_overdue(buffer, good) || good)
		mlc_buffer_report_stuck(buffer->writer, good ? NULL : buffer->error);
	if (!good)
		return MLC_TURN_STUCK;
	if (buffer->postponed)
		return MLC_TURN_LATER;
	buffer->horizon = began - STAMP_MARGIN;
	return buffer->columns == NIL && !buffer->keeps ? leave(buffer) : MLC_TURN_DONE;
}

/*
 * One that is left comes first, since a new url may lead to its data.  One that has
 * raised an error comes last, so that it does not hold up the others.
 */
static int
compare_urgency(const ListCell *a, const ListCell *b)
{
	const MlcBuffer *x = lfirst(a);
	const MlcBuffer *y = lfirst(b);

	return x->raised != y->raised ? x->raised - y->raised : x->wanted - y->wanted;
}

/* Returns the worst turn of any buffer. */
static MlcTurn
serve_all(MlcDrainTask task)
{
	MlcTurn		worst = MLC_TURN_DONE;
	ListCell   *lc;

	survey();
	list_sort(buffers, compare_urgency);
	foreach(lc, list_copy(buffers))
	{
		MlcTurn		its = serve(lfirst(lc), task);

		worst = Max(worst, its);
	}
	return unlocated ? MLC_TURN_STUCK : worst;
}

static MlcTurn
turn(bool asked)
{
	MLC_FAULT("buffer-turn");
	return serve_all(asked ? MLC_DRAIN_ALL : MLC_DRAIN_RIPE);
}

static void
watch(void)
{
	MLC_FAULT("buffer-watch");
	(void) serve_all(MLC_DRAIN_NONE);
}

static MlcStamp
horizon(void)
{
	MlcStamp	oldest = unlocated ? 0 : mlc_flush_stamp();
	ListCell   *lc;

	foreach(lc, buffers)
	{
		MlcBuffer  *buffer = lfirst(lc);

		if (buffer->id[0])
			oldest = Min(oldest, buffer->horizon);
	}
	return oldest;
}

const MlcWriter mlc_buffer_writer = {
	.name = "Redis",
	.turn = turn,
	.watch = watch,
	.horizon = horizon,
	.has_work = has_work
};
