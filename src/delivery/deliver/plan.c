/*-------------------------------------------------------------------------
 *
 * delivery/deliver/plan.c
 *	  Sorts the events of a batch into parcels, of which each becomes one command.
 *
 * Stale copies are made or ended first.  Then come the keys, in any order, since each has only
 * one event.  Tags, patterns and touches follow, and the stream is last.
 * This file does no I/O.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/fault.h"
#include "base/list.h"
#include "delivery/deliver/plan.h"
#include "model/glob.h"
#include "redis/size.h"

#define STREAM_LIMIT 256		/* events in a parcel */

bool
mlc_plan_concerns(const MlcBatchEvent *event, Oid server, MlcVersion applied)
{
	foreach_ptr(MlcRelayRule, rule, event->overtaken_by)
	{
		if (mlc_rulebook_names(rule, server))
			return false;
	}
	return !event->dead && mlc_rulebook_names(event->rule, server) &&
		mlc_version_compare(event->version, applied) > 0;
}

List *
mlc_plan_select(const MlcBatch *batch, Oid server, MlcVersion applied)
{
	List	   *events = NIL;

	foreach_ptr(MlcBatchEvent, purge, batch->purges)
	{
		if (mlc_plan_concerns(purge, server, applied))
			events = lappend(events, purge);
	}
	for (int i = 0; i < batch->nevents; i++)
		if (mlc_plan_concerns(&batch->events[i], server, applied))
			events = lappend(events, &batch->events[i]);
	return events;
}

const char *
mlc_plan_op(const MlcBatchEvent *event)
{
	return event->op == MLC_OP_UPDATE ? "u" : event->op == MLC_OP_REPLICATE ? "r" : "i";
}

int64
mlc_plan_stale(const MlcBatchEvent *event)
{
	int64		left = event->payload || event->too_large ? 0 : mlc_batch_time_left(event, event->rule->stale);

	return left == MLC_BATCH_OVER ? 0 : left;
}

/* Appends a parcel with one event, and with room for so many. */
static List *
add_parcel(List *parcels, MlcParcelKind kind, MlcBatchEvent *event, int room)
{
	MlcParcel  *parcel = palloc0(offsetof(MlcParcel, events) + room * sizeof(MlcBatchEvent *));

	parcel->kind = kind;
	parcel->nevents = 1;
	parcel->bytes = event->keylen + event->payloadlen;
	parcel->events[0] = event;
	return lappend(parcels, parcel);
}

/*
 * A command may arrive late, over a connection that was given up.  A value must
 * then be refused.  So must the removal of what is replicated, which may be there
 * again and which nobody would bring back.  Any other removal is always harmless.
 */
static MlcParcelKind
kind_of(const MlcBatchEvent *event, bool oom)
{
	const MlcRelayRule *rule = event->rule;
	MlcBody		body;

	if (!oom && rule->id == MLC_RULE_FREE)
		return event->op == MLC_OP_SET &&
			mlc_event_body_open(&body, event->payload, event->payloadlen) ?
			MLC_PARCEL_SET : MLC_PARCEL_UNSET;
	if (!oom && (mlc_event_has_value(event->op) || (rule->replicate && !MLC_FAULT_SKIP("relay-late-removal"))))
		return MLC_PARCEL_APPLY;
	if (rule->consistency == MLC_STRONG && !MLC_FAULT_SKIP("relay-marks-stay"))
		return MLC_PARCEL_STRONG;
	return MLC_PARCEL_UNLINK;
}

/* An explicit removal of a rule's key comes under no rule. */
static bool
may_have_stale_copy(const MlcBatchEvent *event)
{
	char	   *values[MLC_KEY_MAX_COLUMNS];

	foreach_ptr(MlcRelayRule, rule, event->rule->id == MLC_RULE_FREE && event->op != MLC_OP_SET ? mlc_rulebook_all() : NIL)
	{
		if (rule->stale > 0 && rule->template && !rule->gone && mlc_key_match(rule->template, event->key, event->keylen, values))
			return true;
	}
	return event->rule->stale > 0;
}

/* Values share a command only if they have one operation and one time to live. */
static MlcParcel *
find_alike(List *open, MlcParcelKind kind, const MlcBatchEvent *event)
{
	foreach_ptr(MlcParcel, parcel, open)
	{
		MlcBatchEvent *first = parcel->events[0];

		if (parcel->kind == kind &&
			first->rule->read_sets == event->rule->read_sets &&
			(kind != MLC_PARCEL_APPLY ||
			 (*mlc_plan_op(first) == *mlc_plan_op(event) && first->rule->ttl == event->rule->ttl)))
			return parcel;
	}
	return NULL;
}

/* Some services limit the size of a whole command. */
static bool
has_room(const MlcParcel *parcel, const MlcBatchEvent *event, int limit)
{
	bool		has_values = parcel->kind == MLC_PARCEL_APPLY || parcel->kind == MLC_PARCEL_STREAM;

	return parcel->nevents < limit && (!has_values || parcel->bytes + event->payloadlen <= MLC_SIZE_SAFE);
}

static void
add_event(MlcParcel *parcel, MlcBatchEvent *event)
{
	parcel->events[parcel->nevents++] = event;
	parcel->bytes += event->keylen + event->payloadlen;
}

/* open has the last parcel of each sort that takes several events. */
static List *
pack(List *parcels, List **open, MlcParcelKind kind, MlcBatchEvent *event, int limit)
{
	MlcParcel  *parcel = find_alike(*open, kind, event);

	if (parcel && has_room(parcel, event, limit))
	{
		add_event(parcel, event);
		return parcels;
	}
	parcels = add_parcel(parcels, kind, event, Max(limit, 1));
	if (limit > 1)
		*open = lappend(list_delete_ptr(*open, parcel), llast(parcels));
	return parcels;
}

/* A purge of tags runs before the batch, and so misses the keys that the batch sets. */
static List *
add_purged_tags(List *parcels, const MlcBatchEvent *purge, List *events)
{
	const char *glob = purge->rule->tag_glob;

	foreach_ptr(MlcBatchEvent, event, glob ? events : NIL)
	{
		MlcBody		body;
		const char *tag;
		uint32		len;

		if (event->op != MLC_OP_SET || !mlc_event_body_open(&body, event->payload, event->payloadlen))
			continue;
		while (mlc_event_body_next_tag(&body, &tag, &len))
		{
			MlcBatchEvent *removal;

			if (!mlc_glob_match(glob, strlen(glob), tag, len))
				continue;
			removal = palloc(sizeof(MlcBatchEvent));
			*removal = *purge;
			removal->op = MLC_OP_TAG;
			removal->key = pnstrdup(tag, len);
			removal->keylen = len;
			parcels = add_parcel(parcels, MLC_PARCEL_BULK, removal, 1);
		}
	}
	return parcels;
}

/* Within a commit, purges come before the keys, and tags, patterns and touches after them. */
static int
stage_of(const MlcBatchEvent *event)
{
	return event->op == MLC_OP_TRUNCATE ? -1 : mlc_batch_goes_last(event->op);
}

static int
by_version(const ListCell *a, const ListCell *b)
{
	MlcBatchEvent *x = lfirst(a);
	MlcBatchEvent *y = lfirst(b);
	int			order = mlc_version_compare(x->version, y->version);

	return order != 0 ? order : stage_of(x) - stage_of(y);
}

/* The events enter in the order of their commits.  A full Redis is tried only with purges alone. */
static void
plan_stream(MlcPlan *plan, List *streamed, bool oom)
{
	List	   *events = NIL;
	MlcParcel  *parcel = NULL;

	foreach_ptr(MlcBatchEvent, event, streamed)
	{
		if (event->op == MLC_OP_FETCHED || mlc_batch_is_probe(event))
			continue;
		if (oom && event->op != MLC_OP_TRUNCATE)
		{
			plan->incomplete = true;
			return;
		}
		events = lappend(events, event);
	}
	list_sort(events, by_version);
	foreach_ptr(MlcBatchEvent, event, events)
	{
		if (parcel && has_room(parcel, event, STREAM_LIMIT))
			add_event(parcel, event);
		else
		{
			plan->parcels = add_parcel(plan->parcels, MLC_PARCEL_STREAM, event, Min(list_length(events), STREAM_LIMIT));
			parcel = llast(plan->parcels);
		}
	}
}

MlcPlan
mlc_plan_make(List *events, List *streamed, const MlcParcelLimits limits, bool oom)
{
	MlcPlan		plan = {NIL, false};
	List	   *keeps = NIL;
	List	   *keys = NIL;
	List	   *last = NIL;
	List	   *open = NIL;

	foreach_ptr(MlcBatchEvent, event, events)
	{
		MlcBody		body;

		if (event->op == MLC_OP_TRUNCATE)
			last = add_purged_tags(last, event, events);
		else if (mlc_event_is_bulk(event->op))
			last = add_parcel(last, MLC_PARCEL_BULK, event, 1);
		else if (event->op != MLC_OP_TOUCH)
		{
			MlcParcelKind kind = kind_of(event, oom);

			if (may_have_stale_copy(event) && !(oom && mlc_plan_stale(event) > 0))
				keeps = add_parcel(keeps, MLC_PARCEL_KEEP, event, 1);
			keys = pack(keys, &open, kind, event, limits[kind]);
			plan.incomplete |= oom && event->op == MLC_OP_REPLICATE;
		}
		else if (mlc_event_body_open(&body, event->payload, event->payloadlen))
			last = add_parcel(last, MLC_PARCEL_TOUCH, event, 1);
	}
	plan.parcels = list_concat(list_concat(keeps, keys), last);
	plan_stream(&plan, streamed, oom);
	return plan;
}
