/*-------------------------------------------------------------------------
 *
 * delivery/deliver/unfed.c
 *	  Tells each Redis the keys and tags whose changes it does not get.
 *
 * These are the templates of rules that go to other servers, and those in mlcache.detached.
 * Nothing would remove an entry of theirs, so lua/keys.lua takes no fill for them.
 *
 * A Redis gets its whole list before it is armed, and again whenever a load of the rules has
 * changed that.  The list goes ahead of the next batch, and so of the purge with which a rule
 * leaves.  A commit that changes a list has the rules loaded before it is sent (decode/rulebook.c).
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/list.h"
#include "common/hashfn.h"
#include "delivery/decode/rulebook.h"
#include "delivery/deliver/pipeline.h"
#include "delivery/deliver/shape.h"
#include "delivery/deliver/unfed.h"
#include "model/tag.h"
#include "redis/calls_state.h"
#include "rule/detached.h"
#include "utils/memutils.h"

/* A template that some server may not be fed. */
typedef struct UnfedTemplate
{
	const MlcRelayRule *rule;	/* NULL: it is detached */
	List	   *words;			/* its arguments of mlc_unfed */
	uint64		hash;			/* of those */
} UnfedTemplate;

static MemoryContext context = NULL;
static List *templates = NIL;
static uint64 told[MLC_MAX_TARGETS];	/* the hash of each target's list */

static void
add_template(const MlcRelayRule *rule, const char *kind, const MlcArgs *args)
{
	MemoryContext old;
	UnfedTemplate *template;

	if (args->argc == 0)
		return;
	old = MemoryContextSwitchTo(context);
	template = palloc0(sizeof(UnfedTemplate));
	template->rule = rule;
	template->words = list_make2(pstrdup(kind), psprintf("%d", args->argc));
	for (int i = 0; i < args->argc; i++)
		template->words = lappend(template->words, pnstrdup(args->argv[i], args->argvlen[i]));
	foreach_ptr(char, word, template->words)
		template->hash = hash_bytes_extended((unsigned char *) word, (int) strlen(word) + 1, template->hash);
	templates = lappend(templates, template);
	MemoryContextSwitchTo(old);
}

static void
add_keys(const MlcRelayRule *rule, const char *kind, const MlcTemplate *template, Oid relid)
{
	MlcArgs    *shape = mlc_call_args(NULL, 0);

	mlc_shape_add(shape, template, relid);
	add_template(rule, kind, shape);
}

static void
add_tags(const MlcRule *rule)
{
	MlcArgs    *literals = mlc_call_args(NULL, 0);
	const char *rest = rule->tag;
	const char *column;
	int			len;

	while (mlc_rule_tags_rows(rule) && (column = mlc_tag_next_column(rest, &len)) != NULL)
	{
		mlc_command_add(literals, rest, column - rest);
		rest = column + len;
	}
	mlc_command_add_cstr(literals, rest);
	add_template(mlc_rulebook_enter(rule), "tag", literals);
}

static MlcArgs *
list_for(const MlcTarget *target, uint64 *hash)
{
	MlcArgs    *args = mlc_call_args(NULL, 0);

	*hash = 0;
	foreach_ptr(UnfedTemplate, template, templates)
	{
		if (template->rule && mlc_rulebook_names(template->rule, target->server->serverid))
			continue;
		*hash += template->hash;
		foreach_ptr(char, word, template->words)
			mlc_command_add_cstr(args, word);
	}
	return args;
}

bool
mlc_unfed_tell(MlcTarget *target)
{
	return mlc_target_call(target, mlc_call_unfed(target->server->ns, list_for(target, &told[target->number]))) != NULL;
}

/* Only a purge has a shape forgotten, and a server gets none of a rule that does not name it. */
static void
queue_remaining_shapes(MlcTarget *target, List *rules)
{
	MlcArgs    *ids = mlc_call_args(NULL, 0);

	foreach_ptr(MlcRule, rule, rules)
		mlc_command_add_int(ids, rule->id);
	mlc_pipeline_ask(target, mlc_call_keep_shapes(target->server->ns, ids), NULL, NULL);
}

static void
queue_changed_lists(List *rules)
{
	foreach_ptr(MlcTarget, target, mlc_targets)
	{
		uint64		hash;
		MlcArgs    *args = list_for(target, &hash);

		if (!mlc_target_is_live(target) || hash == told[target->number])
			continue;
		told[target->number] = hash;
		mlc_pipeline_ask(target, mlc_call_unfed(target->server->ns, args), NULL, NULL);
		queue_remaining_shapes(target, rules);
		(void) mlc_pipeline_push(target);
	}
}

void
mlc_unfed_load(List *rules)
{
	if (context == NULL)
		context = AllocSetContextCreate(TopMemoryContext, "mlcache unfed", ALLOCSET_SMALL_SIZES);
	MemoryContextReset(context);
	templates = NIL;
	foreach_ptr(MlcRule, rule, rules)
	{
		if (rule->nservers == 0 || mlc_rule_is_source(rule))
			continue;
		if (rule->tag)
			add_tags(rule);
		else
			add_keys(mlc_rulebook_enter(rule), rule->template->verbatim ? "delete" : "key", rule->template, rule->relid);
	}
	foreach_ptr(MlcTemplate, template, mlc_detached_all())
		add_keys(NULL, "detached", template, InvalidOid);
	queue_changed_lists(rules);
}
