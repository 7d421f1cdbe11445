/*-------------------------------------------------------------------------
 *
 * deliver/void.c
 *	  Purges of a rule that go on between deliveries.
 *
 * To find a rule's entries takes a scan of the whole keyspace.  Where that is large,
 * the purge only sets a floor (lua/void.lua), which hides older entries from guarded
 * readers, and its batch is applied.  A pass over the keyspace then removes them, a
 * step each turn, and lifts the floor.  One pass serves all purges that came before
 * it began.  A bare GET knows nothing of floors, so wait_applied() is told of no
 * progress past a purge until its pass is over.  Most entries go much earlier, since
 * the keys of the rule's rows are tried beside the first steps (deliver/shortlist.c).
 *
 * Floors are kept in Redis and cursors are not: after any new connection the pass
 * begins again.  All masters of a cluster have every floor until all have been
 * scanned, since entries move among them.
 *
 * The keys of a new rule may hold entries of another database, whose versions say
 * nothing.  Its floor is total: nothing is cached until the pass is over.  A rule
 * that replicates would lose rows that way, so its first purge is made in one piece.
 * Free keys would be lost too, so a detach waits for the end of a total floor.
 *
 * test/model/void.c is the model.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/fault.h"
#include "base/list.h"
#include "deliver/dialect.h"
#include "deliver/frontier.h"
#include "deliver/pipeline.h"
#include "deliver/purge.h"
#include "deliver/send.h"
#include "deliver/shape.h"
#include "deliver/shortlist.h"
#include "deliver/term.h"
#include "deliver/void.h"
#include "miscadmin.h"
#include "redis/calls_void.h"
#include "redis/cluster.h"
#include "storage/latch.h"
#include "utils/memutils.h"

#define SMALL_KEYSPACE 20000	/* keys that are scanned in one piece */
#define STEP 1000				/* keys that a step looks at */
#define LONG_STEP 5000			/* and where steps are rare */
#define KEYS_A_CALL 500
#define MOST_ROUNDS 5			/* however many hash slots move */

static const MlcVersion total = {PG_UINT32_MAX, PG_UINT64_MAX};

/* One or more purges of a template.  All zero: none. */
typedef struct VoidFloor
{
	MlcVersion	version;		/* what is older is void */
	MlcVersion	since;			/* none of the purges is older */
} VoidFloor;

typedef struct VoidTemplate
{
	char	   *text;
	MlcTemplate *template;
	VoidFloor	in_pass;
	VoidFloor	waiting;		/* for the next pass */
	MlcVersion	last;			/* of the last purge, as far as it is known */
} VoidTemplate;

/* One target's part in a round. */
typedef struct VoidWalk
{
	MemoryContext context;		/* of the lists */
	MlcCursor	cursor;
	MlcFound	found;			/* to be removed with the next step */
	int			unanswered;
} VoidWalk;

/* A destination has this while it has floors. */
typedef struct MlcVoids
{
	MemoryContext context;
	List	   *templates;		/* of VoidTemplate */
	int			round;			/* 0: no pass is under way */
	bool		lifting;
	uint64		moves;			/* of the destination, when the round began */
	List	   *in_pass;		/* of MlcTemplate */
	MlcShortlist *shortlist;
	VoidWalk	walks[MLC_MAX_TARGETS];
} MlcVoids;

/* ---- floors ---- */

static bool
is_set(VoidFloor floor)
{
	return floor.since.lsn != InvalidXLogRecPtr;
}

static VoidFloor
both(VoidFloor a, VoidFloor b)
{
	if (!is_set(a) || (is_set(b) && mlc_version_compare(b.since, a.since) < 0))
		a.since = b.since;
	a.version = mlc_version_later(a.version, b.version);
	return a;
}

static bool
is_total(VoidFloor floor)
{
	return mlc_version_compare(floor.version, total) == 0;
}

static List *
templates_of(MlcDestination *destination)
{
	return destination->voids ? destination->voids->templates : NIL;
}

/* The text must be that of a template. */
static VoidTemplate *
add_floor(MlcDestination *destination, const char *text, VoidFloor floor)
{
	VoidTemplate *entry = NULL;

	foreach_ptr(VoidTemplate, known, templates_of(destination))
	{
		if (strcmp(known->text, text) == 0)
			entry = known;
	}
	if (destination->voids == NULL)
	{
		MemoryContext context = AllocSetContextCreate(destination->context, "mlcache floors",
													  ALLOCSET_SMALL_SIZES);

		destination->voids = MemoryContextAllocZero(context, sizeof(MlcVoids));
		destination->voids->context = context;
		destination->voids->shortlist = mlc_shortlist_create(context);
	}
	if (entry == NULL)
	{
		MemoryContext old = MemoryContextSwitchTo(destination->voids->context);
		MlcKeyError error;

		entry = palloc0(sizeof(VoidTemplate));
		entry->text = pstrdup(text);
		entry->template = mlc_key_parse_any(text, &error);
		destination->voids->templates = lappend(destination->voids->templates, entry);
		MemoryContextSwitchTo(old);
	}
	entry->waiting = both(entry->waiting, floor);
	entry->last = mlc_version_later(entry->last, is_total(floor) ? floor.since : floor.version);
	return entry;
}

static void
forget_floors(MlcDestination *destination)
{
	if (destination->voids)
		MemoryContextDelete(destination->voids->context);
	destination->voids = NULL;
}

/* The call that gives a template this floor. */
static MlcCall *
set_floor(MlcTarget *target, VoidTemplate *entry, VoidFloor floor)
{
	StringInfo	pattern = makeStringInfo();

	for (int i = 0; i < entry->template->nparts; i++)
	{
		const MlcKeyPart *part = &entry->template->parts[i];

		if (part->is_column)
			appendStringInfoString(pattern, "{}");
		for (int k = 0; !part->is_column && k < part->len; k++)
		{
			if (strchr("{}\\", part->text[k]))
				appendStringInfoChar(pattern, '\\');
			appendStringInfoChar(pattern, part->text[k]);
		}
	}
	return mlc_call_void(target->server->ns, target->frontier->nonce, entry->text, pattern->data,
						 floor.version, floor.since);
}

static bool
tell_floor(MlcTarget *target, VoidTemplate *entry)
{
	return mlc_target_is_reached(target) && mlc_pipeline_drain(target) &&
		mlc_target_call(target, set_floor(target, entry, both(entry->in_pass, entry->waiting)));
}

/* Tells the sessions which purges are not over. */
static void
show_floors(MlcDestination *destination)
{
	VoidFloor	all = {0};

	foreach_ptr(VoidTemplate, entry, templates_of(destination))
		all = both(all, both(entry->in_pass, entry->waiting));
	foreach_ptr(MlcTarget, target, destination->targets)
	{
		target->stat->clearing = is_total(all);
		mlc_frontier_hold(target, all.since.lsn);
	}
}

/* ---- one step on one target ---- */

static void
ask(MlcVoids *voids, MlcTarget *target, MlcCall *call, MlcReader reader)
{
	voids->walks[target->number].unanswered++;
	mlc_pipeline_ask(target, call, reader, voids);
}

static bool
read_done(MlcTarget *target, MlcReply *reply, void *arg)
{
	((MlcVoids *) arg)->walks[target->number].unanswered--;
	return reply->type != MLC_REPLY_ERROR;
}

/* A stale copy that has moved expires soon.  A full Redis takes no event. */
static bool
read_attempt(MlcTarget *target, MlcReply *reply, void *arg)
{
	return read_done(target, reply, arg) || mlc_cluster_is_redirect(reply) ||
		mlc_reply_is_error(reply, "OOM");
}

static bool
read_page(MlcTarget *target, MlcReply *reply, void *arg)
{
	MlcVoids   *voids = arg;
	VoidWalk   *walk = &voids->walks[target->number];
	MemoryContext old;

	if (!read_done(target, reply, arg))
		return false;
	old = MemoryContextSwitchTo(walk->context);
	walk->found = mlc_purge_find(mlc_cursor_advance(&walk->cursor, reply), voids->in_pass);
	MemoryContextSwitchTo(old);
	return true;
}

static void
reap(MlcVoids *voids, MlcTarget *target, List *keys)
{
	for (List *rest = keys; rest != NIL; rest = list_copy_tail(rest, KEYS_A_CALL))
	{
		voids->walks[target->number].unanswered++;
		target->dialect->ask(target, mlc_call_reap(target->server->ns, target->frontier->nonce,
												   list_copy_head(rest, KEYS_A_CALL)), read_done, voids);
	}
}

static void
remove_found(MlcVoids *voids, MlcTarget *target, VoidWalk *walk)
{
	reap(voids, target, walk->found.keys);
	foreach_ptr(char, name, walk->found.kept)
	{
		MlcCall    *call = mlc_call_plain("UNLINK", "i");

		mlc_command_add_cstr(&call->cmd, name);
		ask(voids, target, call, read_attempt);
	}
	walk->found.keys = walk->found.kept = NIL;
}

static void
ask_for_page(MlcVoids *voids, MlcTarget *target, const MlcCursor *cursor, int count)
{
	StringInfo	glob = makeStringInfo();

	if (list_length(voids->in_pass) == 1)
		mlc_key_names_glob(linitial(voids->in_pass), glob);
	else
		appendStringInfoChar(glob, '*');
	ask(voids, target, mlc_cursor_scan(cursor, glob->data, count), read_page);
}

/* Removes what the last step found, and looks for more.  False: its round is over. */
static bool
walk_on(MlcVoids *voids, MlcTarget *target, int count)
{
	VoidWalk   *walk = &voids->walks[target->number];
	MemoryContext old;

	if (walk->context == NULL)
		walk->context = AllocSetContextCreate(voids->context, "mlcache purge",
											  ALLOCSET_DEFAULT_SIZES);
	old = MemoryContextSwitchTo(walk->context);
	remove_found(voids, target, walk);
	if (!walk->cursor.done)
		ask_for_page(voids, target, &walk->cursor, count);
	MemoryContextSwitchTo(old);
	MemoryContextReset(walk->context);
	if (walk->unanswered == 0)
		return false;
	(void) mlc_pipeline_push(target);
	return true;
}

/*
 * A reader of the stream may have taken old entries with a bare GET since the purge's
 * event, so that is repeated.  Not so where it may keep rows that nothing sends again.
 */
static void
repeat_event(MlcVoids *voids, MlcTarget *target, VoidTemplate *entry)
{
	MlcAddress	to = mlc_send_address(target);
	MlcBatchEvent event = {.op = MLC_OP_TRUNCATE,.version = entry->last};

	foreach_ptr(MlcRelayRule, rule, mlc_rulebook_all())
	{
		if (rule->key && strcmp(rule->key, entry->text) == 0 &&
			(event.rule == NULL || event.rule->id < rule->id))
			event.rule = rule;
	}
	if (to.stream == 0 || event.rule == NULL || event.rule->replicate ||
		!target->dialect->holds(target, MLC_STREAM, strlen(MLC_STREAM)))
		return;
	foreach_ptr(MlcParcel, parcel,
				mlc_plan_make(NIL, list_make1(&event), target->dialect->limits, false).parcels)
		ask(voids, target, mlc_layout_parcel(&to, parcel), read_attempt);
}

/* Leaves the target only the floors that wait for the next pass. */
static void
lift(MlcVoids *voids, MlcTarget *target)
{
	List	   *over = NIL;

	foreach_ptr(VoidTemplate, entry, voids->templates)
	{
		if (!is_set(entry->in_pass))
			continue;
		repeat_event(voids, target, entry);
		if (is_set(entry->waiting))
			ask(voids, target, set_floor(target, entry, entry->waiting), read_done);
		else
			over = lappend(over, entry->text);
	}
	ask(voids, target, mlc_call_lift(target->server->ns, target->frontier->nonce, over), read_done);
	(void) mlc_pipeline_push(target);
}

/* ---- passes ---- */

static void
begin_round(MlcDestination *destination)
{
	MlcVoids   *voids = destination->voids;

	voids->round++;
	voids->moves = destination->moves;
	for (int i = 0; i < MLC_MAX_TARGETS; i++)
		voids->walks[i] = (VoidWalk)
	{
		.context = voids->walks[i].context
	};
}

static void
begin_pass(MlcDestination *destination)
{
	MlcVoids   *voids = destination->voids;
	MemoryContext old = MemoryContextSwitchTo(voids->context);

	list_free(voids->in_pass);
	voids->in_pass = NIL;
	voids->lifting = false;
	foreach_ptr(VoidTemplate, entry, voids->templates)
	{
		entry->in_pass = both(entry->in_pass, entry->waiting);
		memset(&entry->waiting, 0, sizeof(VoidFloor));
		voids->in_pass = lappend(voids->in_pass, entry->template);
	}
	MemoryContextSwitchTo(old);
	begin_round(destination);
}

static void
end_pass(MlcDestination *destination)
{
	MlcVoids   *voids = destination->voids;
	ListCell   *lc;

	voids->round = 0;
	foreach(lc, voids->templates)
	{
		VoidTemplate *entry = lfirst(lc);

		memset(&entry->in_pass, 0, sizeof(VoidFloor));
		if (is_set(entry->waiting))
			continue;
		voids->templates = foreach_delete_current(voids->templates, lc);
		pfree(entry->text);
		pfree(entry->template);
		pfree(entry);
	}
	if (voids->templates == NIL)
		forget_floors(destination);
	show_floors(destination);
}

/* A key may move past one round, and past two only if its hash slot moves on. */
static bool
needs_another_round(MlcDestination *destination)
{
	MlcVoids   *voids = destination->voids;

	return (voids->round == 1 && list_length(destination->targets) > 1) ||
		(voids->moves != destination->moves && voids->round < MOST_ROUNDS);
}

/* The targets that are reached.  *all: no other is waited for. */
static List *
targets_to_scan(MlcDestination *destination, bool *all)
{
	List	   *targets = NIL;

	*all = !destination->unsure;
	foreach_ptr(MlcTarget, target, destination->targets)
	{
		if (mlc_target_is_reached(target))
			targets = lappend(targets, target);
		else if (target->state != MLC_TARGET_GIVEN_UP)
			*all = false;
	}
	return targets;
}

/* The last step must have been answered.  False: none can be made now. */
static bool
step(MlcDestination *destination, int count)
{
	MlcVoids   *voids = destination->voids;
	bool		all;
	List	   *targets = targets_to_scan(destination, &all);
	bool		walking = false;

	if (targets == NIL || MLC_FAULT_SKIP("void-step") || MLC_FAULT_SKIP("void-scan"))
		return false;
	if (voids->round == 0)
		begin_pass(destination);
	foreach_ptr(MlcTarget, target, targets)
		walking |= walk_on(voids, target, count);
	if (walking)
		return true;
	if (!all || MLC_FAULT_SKIP("void-lift"))
		return false;
	if (voids->lifting)
		end_pass(destination);
	else if (needs_another_round(destination))
		begin_round(destination);
	else
	{
		voids->lifting = true;
		foreach_ptr(MlcTarget, target, targets)
			lift(voids, target);
	}

	/* There may be no reply to wake us. */
	SetLatch(MyLatch);
	return true;
}

/* Anybody may have written a roster, and Redis refuses what cannot be a key. */
static bool
has_floor(MlcVoids *voids, const char *key)
{
	char	   *values[MLC_KEY_MAX_COLUMNS];

	foreach_ptr(VoidTemplate, entry, voids->templates)
	{
		if (mlc_key_match(entry->template, key, strlen(key), values))
			return true;
	}
	return false;
}

static void
try_shortlist(MlcDestination *destination, int count)
{
	MlcVoids   *voids = destination->voids;
	List	   *shortlist = mlc_shortlist_next(voids->shortlist, count);

	foreach_ptr(MlcTarget, target, destination->targets)
	{
		List	   *keys = NIL;

		foreach_ptr(char, key, mlc_target_is_reached(target) ? shortlist : NIL)
		{
			if (target->dialect->holds(target, key, strlen(key)) && has_floor(voids, key))
				keys = lappend(keys, key);
		}
		if (keys == NIL)
			continue;
		reap(voids, target, keys);
		(void) mlc_pipeline_push(target);
	}
}

/* Targets keep in step, since a batch ends only at a moment when all are idle. */
void
mlc_void_run(bool behind)
{
	foreach_ptr(MlcDestination, destination, mlc_destinations)
	{
		foreach_ptr(MlcTarget, target, destination->voids ? destination->targets : NIL)
		{
			if (mlc_target_is_reached(target) &&
				destination->voids->walks[target->number].unanswered > 0)
				return;
		}
	}
	foreach_ptr(MlcDestination, destination, mlc_destinations)
	{
		if (destination->voids)
			(void) step(destination, behind ? LONG_STEP : STEP);
		if (destination->voids && !MLC_FAULT_SKIP("void-step"))
			try_shortlist(destination, behind ? LONG_STEP : STEP);
	}
}

/* ---- purges and targets that come ---- */

static void
drain(MlcDestination *destination)
{
	foreach_ptr(MlcTarget, target, destination->targets)
	{
		if (mlc_target_is_reached(target))
			(void) mlc_pipeline_drain(target);
	}
}

/* Does the total floor of an earlier rule lie on keys of this one? */
static bool
is_shut_out(MlcDestination *destination, MlcRelayRule *rule)
{
	foreach_ptr(VoidTemplate, entry, templates_of(destination))
	{
		if (is_total(both(entry->in_pass, entry->waiting)) &&
			mlc_key_overlap(entry->template, rule->template))
			return true;
	}
	return false;
}

/* A server that does not tell its size counts as large. */
static bool
is_small(MlcDestination *destination)
{
	int64		keys = 0;

	foreach_ptr(MlcTarget, target, destination->targets)
	{
		MlcReply   *reply;

		if (!mlc_target_is_reached(target))
			continue;
		reply = mlc_command_simple(target->conn, "DBSIZE", NULL);
		if (reply == NULL)
			mlc_target_fail(target, mlc_conn_error(target->conn));
		else
			keys += reply->type == MLC_REPLY_INTEGER ? reply->integer : SMALL_KEYSPACE;
	}
	return keys < SMALL_KEYSPACE;
}

bool
mlc_void_begin(MlcDestination *destination, MlcBatchEvent *purge)
{
	MlcRelayRule *rule = purge->rule;
	VoidFloor	floor = {purge->version, purge->version};
	VoidTemplate *entry;
	bool		gets_values = rule->replicate || rule->gone;
	bool		concerns = false;

	foreach_ptr(MlcTarget, target, destination->targets)
	{
		if (!mlc_target_is_reached(target) ||
			!mlc_plan_concerns(purge, target->server->name, target->frontier->applied))
			continue;
		concerns = true;

		/* A batch keeps only the last purge of a rule. */
		if (target->frontier->applied.lsn + 1 < floor.since.lsn)
			floor.since.lsn = target->frontier->applied.lsn + 1;
		if (mlc_version_compare(rule->distrusted, target->frontier->applied) > 0)
			floor.version = total;
	}
	if (!concerns)
		return true;
	drain(destination);
	while (gets_values && rule->template && is_shut_out(destination, rule) &&
		   step(destination, LONG_STEP))
	{
		drain(destination);
		mlc_term_prolong();
	}
	if (rule->template == NULL || (gets_values && is_total(floor)) ||
		MLC_FAULT_SKIP("void-begin") || is_small(destination))
		return false;

	entry = add_floor(destination, rule->key, floor);
	entry->last = purge->version;
	mlc_shortlist_add_rule(destination->voids->shortlist, rule->id);
	show_floors(destination);
	foreach_ptr(MlcTarget, target, destination->targets)
	{
		if (tell_floor(target, entry) && mlc_shape_tell(target, rule->id))
			target->stat->purges++;
	}
	return true;
}

void
mlc_void_take_roster(MlcBatch *batch)
{
	foreach_ptr(MlcDestination, destination, batch->roster ? mlc_destinations : NIL)
	{
		if (destination->voids)
			mlc_shortlist_add_keys(destination->voids->shortlist, batch->roster->data, batch->roster->len);
	}
}

bool
mlc_void_join(MlcDestination *destination, MlcTarget *target)
{
	MlcReply   *reply = mlc_target_call(target, mlc_call_voids(target->server->ns));
	const char *text;
	VoidFloor	floor;
	MlcKeyError error;

	/* A Redis that stands alone knows best what is void there. */
	if (reply && list_length(destination->targets) == 1)
		forget_floors(destination);
	for (size_t i = 0; reply && (text = mlc_call_read_void(reply, i, &floor.version, &floor.since)); i++)
		if (mlc_key_parse_any(text, &error))
			(void) add_floor(destination, text, floor);
	if (destination->voids)
	{
		destination->voids->walks[target->number].unanswered = 0;
		destination->voids->round = 0;
	}
	foreach_ptr(VoidTemplate, entry, templates_of(destination))
	{
		foreach_ptr(MlcTarget, other, destination->targets)
			(void) tell_floor(other, entry);
	}
	show_floors(destination);
	return mlc_target_is_live(target);
}
