/*-------------------------------------------------------------------------
 *
 * delivery/deliver/scope.c
 *	  Which entries a floor lies on.
 *
 * Redis keeps a floor under a name, from which a later relay learns all that it needs
 * for the removal.  A template is named by its signature.  Other names begin with "mlc:",
 * as no template does.  lua/void.lua reads them, too.  This file does no I/O.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/list.h"
#include "base/utf8.h"
#include "delivery/deliver/scope.h"
#include "model/glob.h"
#include "model/keytype.h"
#include "redis/index.h"

static const char *const prefixes[] = {
	[MLC_SCOPE_TEMPLATE] = "",
	[MLC_SCOPE_ROWS] = "mlc:rows ",
	[MLC_SCOPE_PATTERN] = "mlc:pattern ",
	[MLC_SCOPE_INDEX] = "mlc:index ",
	[MLC_SCOPE_TAGS] = "mlc:tags "
};

static const char *
index_name(MlcScopeKind scope, char kind, const char *text)
{
	StringInfo	name = makeStringInfo();

	appendStringInfoString(name, prefixes[scope]);
	mlc_index_text(name, kind, text, strlen(text));
	return name->data;
}

const char *
mlc_scope_name(const MlcBatchEvent *event)
{
	if (event->op == MLC_OP_PATTERN)
		return psprintf("%s%s", prefixes[MLC_SCOPE_PATTERN], event->key);
	if (event->op != MLC_OP_TRUNCATE)
		return index_name(MLC_SCOPE_INDEX, event->op == MLC_OP_TAG ? MLC_INDEX_TAG : MLC_INDEX_FETCHED, event->key);
	if (event->rule->tag_glob)
		return index_name(MLC_SCOPE_TAGS, MLC_INDEX_TAG, event->rule->tag_glob);
	return event->rule->signature;
}

const char *
mlc_scope_name_of_rows(const MlcRelayRule *rule)
{
	return psprintf("%s%d %s", prefixes[MLC_SCOPE_ROWS], rule->id, rule->signature);
}

bool
mlc_scope_parse(const char *name, MlcScope *scope)
{
	int			kind = MLC_SCOPE_TAGS;

	while (strncmp(name, prefixes[kind], strlen(prefixes[kind])) != 0)
		kind--;
	memset(scope, 0, sizeof(*scope));
	scope->kind = kind;
	scope->name = name;
	scope->text = name + strlen(prefixes[kind]);
	if (kind == MLC_SCOPE_INDEX)
		return scope->text[0] != '\0' && scope->text[1] == ':';
	if (kind == MLC_SCOPE_PATTERN || kind == MLC_SCOPE_TAGS)
		return mlc_glob_is_whole(scope->text, strlen(scope->text));
	if (kind == MLC_SCOPE_ROWS)
	{
		char	   *end;

		scope->rule = (int32) strtol(scope->text, &end, 10);
		if (*end != ' ')
			return false;
		scope->text = end + 1;
	}
	scope->template = mlc_keytype_parse(scope->text);
	return scope->template != NULL;
}

const char *
mlc_scope_pattern(const MlcScope *scope)
{
	StringInfo	pattern;

	if (scope->template == NULL)
		return scope->text;
	pattern = makeStringInfo();
	for (int i = 0; i < scope->template->nparts; i++)
	{
		const MlcKeyPart *part = &scope->template->parts[i];

		if (part->is_column)
			appendStringInfo(pattern, "{%c}",
							 mlc_keytype_letter(scope->template->types[part->column]));
		for (int k = 0; !part->is_column && k < part->len; k++)
		{
			if (strchr("{}\\", part->text[k]))
				appendStringInfoChar(pattern, '\\');
			appendStringInfoChar(pattern, part->text[k]);
		}
	}
	return pattern->data;
}

void
mlc_scope_glob(const MlcScope *scope, StringInfo out)
{
	if (scope->template)
		mlc_key_names_glob(scope->template, out);
	else if (scope->kind == MLC_SCOPE_PATTERN)
		appendStringInfo(out, "mlc:*%s*", scope->text);
	else
		appendStringInfoString(out, "mlc:*tag:*");
}

bool
mlc_scope_has(const MlcScope *scope, const char *key, size_t len)
{
	if (scope->template)
		return mlc_key_gives(scope->template, key, len);
	return mlc_utf8_test(mlc_glob_match, scope->text, strlen(scope->text), key, len);
}

/* The newest rule that the relay knows with the scope's template or tags. */
static MlcRelayRule *
find_rule(const MlcScope *scope)
{
	MlcRelayRule *newest = NULL;

	foreach_ptr(MlcRelayRule, rule, mlc_rulebook_all())
	{
		bool		same = scope->template ? rule->key && strcmp(rule->signature, scope->text) == 0 :
		rule->tag_glob && strcmp(index_name(MLC_SCOPE_TAGS, MLC_INDEX_TAG, rule->tag_glob), scope->name) == 0;

		if (same && (newest == NULL || newest->id < rule->id))
			newest = rule;
	}
	return newest;
}

/*
 * A reader of the stream may keep the rows of a rule that replicates, and nothing
 * sends these again.  So its purge is repeated only where the stream lacks the rows.
 */
bool
mlc_scope_event(const MlcScope *scope, MlcBatchEvent *event)
{
	static MlcRelayRule no_rule = {.id = MLC_RULE_FREE};

	event->rule = &no_rule;
	switch (scope->kind)
	{
		case MLC_SCOPE_PATTERN:
			event->op = MLC_OP_PATTERN;
			event->key = pstrdup(scope->text);
			event->keylen = strlen(event->key);
			return true;
		case MLC_SCOPE_INDEX:
			event->op = MLC_OP_TAG;
			event->key = mlc_index_unescape(scope->text + 2);
			event->keylen = strlen(event->key);
			return scope->text[0] == MLC_INDEX_TAG;
		default:
			event->op = MLC_OP_TRUNCATE;
			event->rule = find_rule(scope);
			return event->rule && (!event->rule->replicate || scope->kind == MLC_SCOPE_ROWS);
	}
}
