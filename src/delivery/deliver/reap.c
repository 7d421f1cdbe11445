/*-------------------------------------------------------------------------
 *
 * delivery/deliver/reap.c
 *	  One round over one target, which removes what floors have made void.
 *
 * One scan of the keyspace serves all scopes.  It finds entries and guards by
 * template, guards by pattern, and the indexes of tags, whose members are then walked.
 * Redis itself decides what is void, so a step may come at any time.  Where a single
 * Redis has one index for a tag, that needs no scan, and nor do the constant keys of an application.
 *
 * Nothing here waits.  void.c says when a step is due.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/hash.h"
#include "base/list.h"
#include "common/hashfn.h"
#include "delivery/deliver/dialect.h"
#include "delivery/deliver/frontier.h"
#include "delivery/deliver/purge.h"
#include "delivery/deliver/reap.h"
#include "delivery/deliver/templates.h"
#include "model/keyparts.h"
#include "redis/calls_deliver.h"
#include "redis/calls_void.h"
#include "redis/cluster.h"
#include "utils/memutils.h"

#define KEYS_A_CALL 500
#define MEMBERS_A_CALL "200"
#define INDEXES_A_STEP 25

typedef struct ReapScope
{
	const MlcScope *scope;
	MlcVersion	floor;
} ReapScope;

/* The scopes of single indexes, by a hash of their text. */
typedef struct ReapBucket
{
	uint32		hash;
	List	   *scopes;
} ReapBucket;

/* An index whose members are being walked. */
typedef struct ReapIndex
{
	MlcCursor	cursor;
	char		floor[MLC_VERSION_LEN + 1];
	char		name[FLEXIBLE_ARRAY_MEMBER];
} ReapIndex;

typedef struct ReapWalk
{
	MlcCursor	cursor;
	MemoryContext page;			/* of what is to be removed with the next
								 * step: */
	MlcFound	by_template;
	MlcFound	by_pattern;
	List	   *verbatim;		/* of StringInfo: keys of an application */
	List	   *indexes;		/* of ReapIndex; the last ones are asked for */
	int			asked;			/* of those, the next to be answered */
	int			unanswered;
} ReapWalk;

struct MlcReaper
{
	MlcDestination *destination;
	MemoryContext context;		/* of one pass */
	List	   *templates;		/* of MlcTemplate */
	List	   *verbatim;		/* likewise, of the action "delete" */
	List	   *parts;			/* of MlcPartsIndex */
	List	   *constants;		/* of StringInfo: keys */
	List	   *patterns;		/* of MlcScope */
	List	   *indexes;		/* of ReapScope */
	List	   *tags;			/* likewise */
	HTAB	   *buckets;
	List	   *scanned;		/* of MlcScope: those that take a scan */
	ReapWalk	walks[MLC_MAX_TARGETS];
};

static bool
is_cluster(MlcReaper *reaper)
{
	return reaper->destination->kind->discover != NULL;
}

/* ---- what a pass is for ---- */

MlcReaper *
mlc_reap_create(MlcDestination *destination, MemoryContext parent)
{
	MlcReaper  *reaper = MemoryContextAllocZero(parent, sizeof(MlcReaper));

	reaper->destination = destination;
	reaper->context = AllocSetContextCreate(parent, "mlcache pass", ALLOCSET_SMALL_SIZES);
	return reaper;
}

void
mlc_reap_reset(MlcReaper *reaper)
{
	MemoryContextReset(reaper->context);
	reaper->templates = reaper->patterns = reaper->indexes = reaper->tags = reaper->scanned = NIL;
	reaper->verbatim = reaper->parts = reaper->constants = NIL;
	reaper->buckets = mlc_hash_create(reaper->context, "mlcache indexes", 16, sizeof(uint32), sizeof(ReapBucket));
	for (int i = 0; i < MLC_MAX_TARGETS; i++)
		reaper->walks[i].page = NULL;
}

static ReapBucket *
find_bucket(MlcReaper *reaper, const char *text, HASHACTION action)
{
	uint32		hash = hash_bytes((const unsigned char *) text, strlen(text));
	bool		found;
	ReapBucket *bucket = hash_search(reaper->buckets, &hash, action, &found);

	if (bucket && !found)
		bucket->scopes = NIL;
	return bucket;
}

void
mlc_reap_add_parts(MlcReaper *reaper, const MlcScope *scope, const StringInfoData *parts)
{
	MemoryContext old = MemoryContextSwitchTo(reaper->context);

	reaper->parts = lappend(reaper->parts, mlc_keyparts_index(parts, scope->template));
	reaper->scanned = lappend(reaper->scanned, unconstify(MlcScope *, scope));
	MemoryContextSwitchTo(old);
}

static void
add_constants(MlcReaper *reaper, const MlcTemplate *template)
{
	StringInfo	keys = makeStringInfo();

	(void) mlc_key_render_all(template, NULL, keys);
	for (char *at = keys->data; at < keys->data + keys->len; at += strlen(at) + 1)
		reaper->constants = mlc_purge_add_key(reaper->constants, at, strlen(at));
}

void
mlc_reap_add(MlcReaper *reaper, const MlcScope *scope, MlcVersion floor)
{
	MemoryContext old = MemoryContextSwitchTo(reaper->context);
	ReapScope  *entry = palloc(sizeof(ReapScope));
	bool		is_verbatim = scope->template && scope->template->verbatim;
	bool		is_constant = is_verbatim && scope->template->ncolumns == 0;

	entry->scope = scope;
	entry->floor = floor;
	if (is_constant)
		add_constants(reaper, scope->template);
	else if (is_verbatim)
		reaper->verbatim = lappend(reaper->verbatim, scope->template);
	else if (scope->template)
		reaper->templates = lappend(reaper->templates, scope->template);
	else if (scope->kind == MLC_SCOPE_PATTERN)
		reaper->patterns = lappend(reaper->patterns, unconstify(MlcScope *, scope));
	else if (scope->kind == MLC_SCOPE_TAGS)
		reaper->tags = lappend(reaper->tags, entry);
	else if (!is_cluster(reaper))
		reaper->indexes = lappend(reaper->indexes, entry);
	else
	{
		ReapBucket *bucket = find_bucket(reaper, scope->text, HASH_ENTER);

		bucket->scopes = lappend(bucket->scopes, entry);
	}
	if (!is_constant && (scope->kind != MLC_SCOPE_INDEX || is_cluster(reaper)))
		reaper->scanned = lappend(reaper->scanned, unconstify(MlcScope *, scope));
	MemoryContextSwitchTo(old);
}

static void
add_index(MlcReaper *reaper, ReapWalk *walk, const char *name, MlcVersion floor)
{
	MemoryContext old = MemoryContextSwitchTo(reaper->context);
	ReapIndex  *index = palloc0(sizeof(ReapIndex) + strlen(name) + 1);

	memcpy(index->name, name, strlen(name) + 1);
	mlc_version_print(floor, index->floor);
	walk->indexes = lappend(walk->indexes, index);
	MemoryContextSwitchTo(old);
}

void
mlc_reap_begin_round(MlcReaper *reaper)
{
	for (int i = 0; i < MLC_MAX_TARGETS; i++)
	{
		ReapWalk   *walk = &reaper->walks[i];
		ReapWalk	start = {.cursor.done = reaper->scanned == NIL,.page = walk->page,.unanswered = walk->unanswered};

		*walk = start;
		walk->verbatim = reaper->constants;
	}
	foreach_ptr(ReapScope, entry, reaper->indexes)
	{
		MlcTarget  *target = linitial(reaper->destination->targets);

		add_index(reaper, &reaper->walks[target->number],
				  psprintf("mlc:tag:%s:%s", target->server->ns, entry->scope->text), entry->floor);
	}
}

/* ---- calls and replies ---- */

static bool
read_done(MlcTarget *target, MlcReply *reply, void *arg)
{
	((MlcReaper *) arg)->walks[target->number].unanswered--;
	return reply->type != MLC_REPLY_ERROR;
}

static bool
read_attempt(MlcTarget *target, MlcReply *reply, void *arg)
{
	return read_done(target, reply, arg) || mlc_cluster_is_redirect(reply) ||
		reply->error == MLC_REDIS_OOM;
}

static void
ask(MlcReaper *reaper, MlcTarget *target, MlcCall *call, MlcReader reader)
{
	reaper->walks[target->number].unanswered++;
	mlc_pipeline_ask(target, call, reader, reaper);
}

/* The same for a call about whatever keys the target has. */
static void
ask_here(MlcReaper *reaper, MlcTarget *target, MlcCall *call, MlcReader reader)
{
	reaper->walks[target->number].unanswered++;
	target->dialect->ask(target, call, reader, reaper);
}

void
mlc_reap_ask(MlcReaper *reaper, MlcTarget *target, MlcCall *call, bool may_fail)
{
	ask(reaper, target, call, may_fail ? read_attempt : read_done);
}

bool
mlc_reap_is_waiting(MlcReaper *reaper)
{
	foreach_ptr(MlcTarget, target, reaper->destination->targets)
	{
		if (mlc_target_is_reached(target) && reaper->walks[target->number].unanswered > 0)
			return true;
	}
	return false;
}

void
mlc_reap_join(MlcReaper *reaper, MlcTarget *target)
{
	reaper->walks[target->number].unanswered = 0;
}

/* These keys are in hash slots that move, with entry and guard on different masters. */
static void
remove_everywhere(MlcReaper *reaper, const MlcReply *split)
{
	foreach_ptr(MlcTarget, target, split->nelements > 0 ? reaper->destination->targets : NIL)
	{
		for (size_t from = 0; from < split->nelements && mlc_target_is_live(target); from += KEYS_A_CALL)
		{
			MlcArgs    *keys = mlc_call_args(NULL, 0);

			for (size_t i = from; i < Min(from + KEYS_A_CALL, split->nelements); i++)
				mlc_command_add_cstr(keys, split->elements[i]->str);
			ask_here(reaper, target, mlc_call_remove(keys, target->server->ns, ""), read_done);
			(void) mlc_pipeline_push(target);
		}
	}
}

/* ---- indexes ---- */

/* The text of an index of the target's namespace, or NULL.  See redis/index.c. */
static const char *
text_of_index(MlcTarget *target, const char *name)
{
	const char *rest = NULL;
	size_t		len = strlen(target->server->ns);

	if (strncmp(name, "mlc:state:{", 11) == 0 && strchr(name, '}'))
		rest = strchr(name, '}') + 1;
	else if (strncmp(name, "mlc:", 4) == 0)
		rest = name + 4;
	if (rest == NULL || strncmp(rest, "tag:", 4) != 0 ||
		strncmp(rest + 4, target->server->ns, len) != 0 || rest[4 + len] != ':')
		return NULL;
	return rest + 4 + len + 1;
}

static void
find_index(MlcReaper *reaper, MlcTarget *target, const char *name)
{
	const char *text = text_of_index(target, name);
	ReapBucket *bucket = text ? find_bucket(reaper, text, HASH_FIND) : NULL;
	MlcVersion	floor = {0};

	foreach_ptr(ReapScope, entry, bucket ? bucket->scopes : NIL)
	{
		if (strcmp(entry->scope->text, text) == 0)
			floor = entry->floor;
	}
	foreach_ptr(ReapScope, entry, text ? reaper->tags : NIL)
	{
		if (mlc_scope_has(entry->scope, text, strlen(text)))
			floor = mlc_version_later(floor, entry->floor);
	}
	if (floor.lsn != InvalidXLogRecPtr)
		add_index(reaper, &reaper->walks[target->number], name, floor);
}

static bool
read_members(MlcTarget *target, MlcReply *reply, void *arg)
{
	ReapWalk   *walk = &((MlcReaper *) arg)->walks[target->number];
	ReapIndex  *index = list_nth(walk->indexes, walk->asked);
	MlcStepAnswer step;

	if (!read_done(target, reply, arg) || !mlc_call_read_step(reply, &index->cursor, &step))
		return false;
	target->stat->invalidated += step.removed;
	if (index->cursor.done)
	{
		walk->indexes = list_delete_nth_cell(walk->indexes, walk->asked);
		pfree(index);
	}
	else
		walk->asked++;
	remove_everywhere(arg, step.keys);
	return true;
}

static void
ask_for_members(MlcReaper *reaper, MlcTarget *target, ReapWalk *walk)
{
	const char *ns = target->server->ns;

	walk->asked = Max(list_length(walk->indexes) - INDEXES_A_STEP, 0);
	for (int i = walk->asked; i < list_length(walk->indexes); i++)
	{
		ReapIndex  *index = list_nth(walk->indexes, i);
		const char *tag = index->name + strlen("mlc:state:{");

		ask_here(reaper, target, strncmp(index->name, "mlc:tag:", 8) == 0 ?
				 mlc_call_untag(index->name, ns, &index->cursor, MEMBERS_A_CALL, index->floor) :
				 mlc_call_untag_slots(ns, text_of_index(target, index->name), index->floor, MEMBERS_A_CALL, 0,
									  &index->cursor, pnstrdup(tag, strcspn(tag, "}"))),
				 read_members);
	}
}

/* ---- the scan ---- */

static bool
is_in_scope(List *scopes, const char *key, size_t len)
{
	foreach_ptr(MlcScope, scope, scopes)
	{
		if (mlc_scope_has(scope, key, len))
			return true;
	}
	return false;
}

static bool
matches_pattern(List *patterns, const char *key, size_t len, bool by_guard)
{
	return by_guard && is_in_scope(patterns, key, len);
}

static bool
has_changed_parts(const MlcReaper *reaper, const char *key, size_t len)
{
	foreach_ptr(MlcPartsIndex, index, reaper->parts)
	{
		if (mlc_keyparts_match(index, key, len))
			return true;
	}
	return false;
}

/* The keys of an application have no guards.  A pattern takes those that a rule gives. */
static List *
find_verbatim(MlcReaper *reaper, const MlcReply *names)
{
	Oid			server = reaper->destination->server->serverid;
	List	   *purged = mlc_templates_sort(reaper->verbatim);
	List	   *deleting = NIL;
	List	   *keys = NIL;

	foreach_ptr(MlcRelayRule, rule, reaper->patterns != NIL ? mlc_rulebook_deleting(server) : NIL)
		deleting = lappend(deleting, rule->template);
	deleting = mlc_templates_sort(deleting);
	for (size_t i = 0; i < names->nelements; i++)
	{
		const char *key = names->elements[i]->str;
		size_t		len = names->elements[i]->len;

		if (mlc_templates_give(purged, key, len, true) || has_changed_parts(reaper, key, len) ||
			(mlc_templates_give(deleting, key, len, true) && is_in_scope(reaper->patterns, key, len)))
			keys = mlc_purge_add_key(keys, key, len);
	}
	return keys;
}

static bool
read_page(MlcTarget *target, MlcReply *reply, void *arg)
{
	MlcReaper  *reaper = arg;
	ReapWalk   *walk = &reaper->walks[target->number];
	MemoryContext old;
	MlcReply   *names;

	if (!read_done(target, reply, arg))
		return false;
	old = MemoryContextSwitchTo(walk->page);
	names = mlc_cursor_advance(&walk->cursor, reply);
	if (reaper->templates != NIL)
		walk->by_template = mlc_purge_find(names, reaper->templates);
	if (reaper->patterns != NIL)
		walk->by_pattern = mlc_purge_find_by(names, matches_pattern, reaper->patterns);
	walk->verbatim = find_verbatim(reaper, names);
	for (size_t i = 0; i < names->nelements; i++)
		find_index(reaper, target, names->elements[i]->str);
	MemoryContextSwitchTo(old);
	return true;
}

static void
ask_for_page(MlcReaper *reaper, MlcTarget *target, const MlcCursor *cursor, int count)
{
	StringInfo	glob = makeStringInfo();
	bool		by_pattern = reaper->patterns != NIL && mlc_rulebook_deleting(target->server->serverid) != NIL;
	bool		needs_keys = by_pattern || reaper->templates != NIL || reaper->verbatim != NIL || reaper->parts != NIL;

	if (list_length(reaper->scanned) == 1 && !by_pattern)
		mlc_scope_glob(linitial(reaper->scanned), glob);
	else
		appendStringInfoString(glob, needs_keys ? "*" : "mlc:*");
	ask(reaper, target, mlc_cursor_scan(cursor, glob->data, count), read_page);
}

void
mlc_reap_keys(MlcReaper *reaper, MlcTarget *target, List *keys)
{
	for (List *rest = keys; rest != NIL; rest = list_copy_tail(rest, KEYS_A_CALL))
		ask_here(reaper, target, mlc_call_reap(target->server->ns, target->frontier->nonce,
											   list_copy_head(rest, KEYS_A_CALL)), read_done);
}

static bool
read_split(MlcTarget *target, MlcReply *reply, void *arg)
{
	if (!read_done(target, reply, arg))
		return false;
	remove_everywhere(arg, reply);
	return true;
}

/* A stale copy that has moved expires soon. */
static void
remove_found(MlcReaper *reaper, MlcTarget *target, ReapWalk *walk)
{
	MlcFound	none = {0};

	mlc_reap_keys(reaper, target, walk->by_template.keys);
	for (List *rest = walk->by_pattern.keys; rest != NIL; rest = list_copy_tail(rest, KEYS_A_CALL))
		ask_here(reaper, target, mlc_call_reap_guarded(target->server->ns, target->frontier->nonce,
													   list_copy_head(rest, KEYS_A_CALL)), read_split);
	foreach_ptr(char, name, list_concat(walk->by_template.kept, walk->by_pattern.kept))
		ask(reaper, target, mlc_call_simple("i", "UNLINK", name, NULL), read_attempt);
	foreach_ptr(MlcCall, call, mlc_purge_calls(target, walk->verbatim))
		ask_here(reaper, target, call, read_done);
	walk->by_template = walk->by_pattern = none;
	walk->verbatim = NIL;
}

bool
mlc_reap_step(MlcReaper *reaper, MlcTarget *target, int count)
{
	ReapWalk   *walk = &reaper->walks[target->number];
	MemoryContext old;

	if (walk->page == NULL)
		walk->page = AllocSetContextCreate(reaper->context, "mlcache purge", ALLOCSET_DEFAULT_SIZES);
	old = MemoryContextSwitchTo(walk->page);
	remove_found(reaper, target, walk);
	if (walk->indexes != NIL)
		ask_for_members(reaper, target, walk);
	else if (!walk->cursor.done)
		ask_for_page(reaper, target, &walk->cursor, count);
	MemoryContextSwitchTo(old);
	MemoryContextReset(walk->page);
	if (walk->unanswered == 0)
		return false;
	(void) mlc_pipeline_push(target);
	return true;
}
