/*-------------------------------------------------------------------------
 *
 * ddl/broad.c
 *	  Refuses a template that is broad or seems mistaken, unless somebody has confirmed it.
 *
 * A purge deletes every key that matches, and a broad template may match logins, today or next year.
 * The verdict depends on the template and its types alone, so every database comes to the same one.
 * A confirmation is not stored.  A rule that exists has had one, so only what a change adds is judged.
 * A glob or the like is judged at each change of the rule, since older releases stored it unasked.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/delays.h"
#include "base/list.h"
#include "ddl/broad.h"
#include "model/keytype.h"
#include "port/pg_bitutils.h"
#include "rule/placeholder.h"
#include "rule/rule.h"
#include "rule/unconfirmed.h"
#include "utils/builtins.h"

/* What may stand around a template in its line.  A migration may be indented, or come from Windows. */
#define BLANKS " \t\r"

bool
mlc_broad_is_confirmed(const char *key)
{
	const char *line = mlc_confirm_template;
	size_t		len;

	key += strspn(key, BLANKS);
	len = strlen(key);
	for (;;)
	{
		line += strspn(line, BLANKS);
		if (strncmp(line, key, len) == 0)
		{
			char		next = line[len + strspn(line + len, BLANKS)];

			if (next == '\n' || next == '\0')
				return true;
		}
		line = strchr(line, '\n');
		if (line == NULL)
			return false;
		line++;
	}
}

char *
mlc_broad_confirmation(const char *key)
{
	const char *lines = mlc_confirm_template[0] == '\0' ? key : psprintf("%s\n%s", mlc_confirm_template, key);

	return psprintf("add \"confirmed\": true to the rule's entry in a file, or run this first: SET mlcache.confirm_template = %s;",
					quote_literal_cstr(lines));
}

void
mlc_broad_check(const MlcRule *rule, uint32 accepted)
{
	uint32		columns;

	/* Such rules take no keys by their template. */
	if (rule->tag || mlc_rule_is_source(rule))
		return;

	/*
	 * A migration is replacing a column of the key, and is judged when it has
	 * (ddl/columns.c).
	 */
	if (rule->template->untyped)
		return;
	columns = mlc_keytype_broad_columns(rule->template) & ~accepted;
	if (columns != 0 && !mlc_broad_is_confirmed(rule->key))
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("key template '%s' must be confirmed", rule->key),
				 errdetail("Any text can stand for {%s}, so the template may also match keys of another form, such as logins. The rule would delete them.",
						   rule->template->columns[pg_rightmost_one_pos32(columns)]),
				 errhint("If all matching keys are cached values, %s", mlc_broad_confirmation(rule->key))));
}

static void
refuse_placeholder(const MlcRule *rule)
{
	MlcPlaceholder *placeholder = mlc_placeholder_find(rule);

	if (placeholder)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("key template '%s' must be corrected or confirmed", rule->key),
				 errdetail("%s", placeholder->description),
				 errhint(MLC_PLACEHOLDER_ADVICE " If your keys really have that text, %s", mlc_broad_confirmation(rule->key))));
}

void
mlc_broad_check_change(const MlcRule *rule, const MlcRule *former)
{
	uint32		accepted = 0;

	if (rule->tag || mlc_broad_is_confirmed(rule->key))
		return;
	refuse_placeholder(rule);
	if (former == NULL)
	{
		foreach_ptr(MlcRule, other, mlc_rule_near(rule->key))
		{
			if (mlc_keytype_same_literals(rule->template, other->template))
				mlc_unconfirmed_refuse(other, "share its keys with a new rule");
		}
	}
	else if (!rule->template->verbatim)
		mlc_unconfirmed_refuse(former, "get another action");

	/* A rule that stops escaping its values takes more keys than before. */
	if (former && (former->template->verbatim || !rule->template->verbatim))
		accepted = mlc_keytype_broad_columns(former->template);
	mlc_broad_check(rule, accepted);
}
