/*-------------------------------------------------------------------------
 *
 * delivery/cluster/slotless.c
 *	  Asks the nodes of a Redis Cluster that are no targets, without waiting for them.
 *
 * A master without hash slots may hold keys, so a survey asks it too.  All such nodes are asked at once,
 * each over a new connection, while the relay goes on delivering.  A node that has let the time run out
 * is still asked, but no survey waits for it until it has answered again.
 *
 * Must not: wait, or write to Redis.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/clock.h"
#include "base/list.h"
#include "delivery/cluster/slotless.h"
#include "redis/connect.h"
#include "redis/open.h"
#include "utils/memutils.h"

#define LONGEST_TIMEOUT 2000	/* ms */

/* What a node is to do next. */
typedef enum Stage
{
	STAGE_LOGIN, STAGE_INFO, STAGE_NODES, STAGE_KEYSPACE, STAGE_OVER
} Stage;

typedef struct Inquiry
{
	MemoryContext context;		/* of all this */
	MlcNamedNode node;
	MlcConn    *conn;
	Stage		stage;
	int			timeout;		/* ms, for connecting and for the answers */
	int64		since;			/* of either, by mlc_clock_ms() */
	bool		is_silent;		/* the last attempt has run out of time */
	bool		has_told_slots; /* it has not refused CLUSTER NODES */
	bool		has_answered;
	MlcNodeStatus status;
} Inquiry;

static Inquiry *
find_inquiry(List *inquiries, const MlcNode *address)
{
	foreach_ptr(Inquiry, inquiry, inquiries)
	{
		if (mlc_cluster_same_node(&inquiry->node.address, address))
			return inquiry;
	}
	return NULL;
}

static Inquiry *
begin_inquiry(MlcGroup *group, const MlcNamedNode *node)
{
	MemoryContext context = AllocSetContextCreate(group->destination.context, "mlcache node", ALLOCSET_SMALL_SIZES);
	Inquiry    *inquiry = MemoryContextAllocZero(context, sizeof(Inquiry));
	MlcRedisOptions options;

	inquiry->context = context;
	inquiry->node.address.host = MemoryContextStrdup(context, node->address.host);
	inquiry->node.address.port = node->address.port;
	inquiry->node.id = node->id ? MemoryContextStrdup(context, node->id) : NULL;
	mlc_cluster_options(&group->destination.server->options, &node->address, &options);
	options.connect_timeout = Min(options.connect_timeout, LONGEST_TIMEOUT);
	options.timeout = Min(options.timeout, LONGEST_TIMEOUT);

	/* It may have left the cluster.  Its id or its process tells who it is. */
	options.members_key = 0;
	inquiry->conn = mlc_conn_create(context, &options);
	inquiry->timeout = Min(options.connect_timeout, options.timeout);
	inquiry->since = mlc_clock_ms();

	/* A master that has given its last slot away becomes a replica. */
	mlc_connect_allow_loading(inquiry->conn);
	return inquiry;
}

void
mlc_slotless_ask(MlcGroup *group, List *nodes)
{
	MemoryContext old = MemoryContextSwitchTo(group->destination.context);
	List	   *former = group->inquiries;

	group->inquiries = NIL;
	foreach_ptr(MlcNamedNode, node, nodes)
	{
		Inquiry    *last = find_inquiry(former, &node->address);
		Inquiry    *next = last;

		if (find_inquiry(group->inquiries, &node->address))
			continue;

		/* A slow node must get the time to answer, however often we survey. */
		if (last && last->is_silent && last->stage != STAGE_OVER)
			former = list_delete_ptr(former, last);
		else
			next = begin_inquiry(group, node);
		next->is_silent = last && last->is_silent;
		group->inquiries = lappend(group->inquiries, next);
	}
	foreach_ptr(Inquiry, inquiry, former)
		MemoryContextDelete(inquiry->context);
	list_free(former);
	MemoryContextSwitchTo(old);
}

/* False: it is not the node that was meant, or does not say who it is. */
static bool
read_answer(Inquiry *inquiry, const MlcReply *reply)
{
	if (reply == NULL || reply->error == MLC_REDIS_NO_CLUSTER)
		return false;
	if (inquiry->stage == STAGE_INFO)
		return mlc_node_read_info(&inquiry->status, reply);
	if (inquiry->stage == STAGE_NODES)
	{
		inquiry->has_told_slots = mlc_node_read_nodes(&inquiry->status, reply);
		return !inquiry->has_told_slots || inquiry->node.id == NULL || strstr(reply->str, inquiry->node.id) != NULL;
	}
	if (inquiry->has_told_slots)
		mlc_node_read_keyspace(&inquiry->status, reply);
	return true;
}

/* False: it has failed. */
static bool
advance(Inquiry *inquiry)
{
	MlcConn    *conn = inquiry->conn;
	bool		is_open;

	if (inquiry->stage == STAGE_LOGIN)
	{
		MlcConnOpening opening = mlc_conn_open_nowait(conn);

		if (opening != MLC_CONN_OPENED)
			return opening == MLC_CONN_OPENING;
		mlc_node_begin_status(&inquiry->status, conn);
		mlc_call_append(conn, mlc_node_info_call());
		mlc_call_append(conn, mlc_node_nodes_call());
		mlc_call_append(conn, mlc_node_keyspace_call());
		inquiry->since = mlc_clock_ms();
		inquiry->stage = STAGE_INFO;
	}
	is_open = mlc_conn_push(conn);
	for (; inquiry->stage != STAGE_OVER && mlc_conn_ready(conn); inquiry->stage++)
	{
		if (!read_answer(inquiry, mlc_conn_reply(conn)))
			return false;
	}
	inquiry->has_answered = inquiry->stage == STAGE_OVER;
	return inquiry->has_answered || (is_open && mlc_clock_ms() - inquiry->since < inquiry->timeout);
}

static void
end_inquiry(MlcGroup *group, Inquiry *inquiry)
{
	/* The last survey may have gone on without it. */
	if (inquiry->has_answered && inquiry->is_silent)
		group->record.due = 0;

	/* A failure that is quick costs no survey anything. */
	inquiry->is_silent = !inquiry->has_answered && mlc_clock_ms() - inquiry->since >= inquiry->timeout / 2;
	inquiry->stage = STAGE_OVER;
	mlc_conn_close(inquiry->conn);
}

bool
mlc_slotless_poll(MlcGroup *group)
{
	bool		is_done = true;

	group->destination.is_polling = false;
	foreach_ptr(Inquiry, inquiry, group->inquiries)
	{
		if (inquiry->stage == STAGE_OVER)
			continue;
		if (!advance(inquiry) || inquiry->has_answered)
			end_inquiry(group, inquiry);
		else
		{
			group->destination.is_polling = true;
			is_done &= inquiry->is_silent;
		}
	}
	return is_done;
}

List *
mlc_slotless_answers(const MlcGroup *group)
{
	List	   *answers = NIL;

	foreach_ptr(Inquiry, inquiry, group->inquiries)
	{
		if (inquiry->has_answered && inquiry->node.id)
			answers = lappend(answers, &inquiry->status);
	}
	return answers;
}

const MlcNodeStatus *
mlc_slotless_answer(const MlcGroup *group, const MlcNode *address)
{
	Inquiry    *inquiry = find_inquiry(group->inquiries, address);

	return inquiry && inquiry->has_answered ? &inquiry->status : NULL;
}
