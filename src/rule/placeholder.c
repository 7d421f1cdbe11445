/*-------------------------------------------------------------------------
 *
 * rule/placeholder.c
 *	  Recognizes a glob or another language's interpolation in a key template.
 *
 * Both are literal text to mlcache, so a rule for 'product:*' or 'product:${id}' would delete
 * nothing.  Real keys can have these characters too, and then their template is confirmed.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "catalog/pg_collation.h"
#include "rule/placeholder.h"
#include "utils/builtins.h"

/* Over the text of a template, in which a literal brace is written twice.  The spaces are in UTF-8. */
static const struct
{
	const char *regex;
	const char *replacement;
	const char *kind;
	bool		needs_constant; /* beside a column it is probably meant */
}			placeholders[] = {
	{"[#$%]\\{(?!\\{)", "{", "another language's interpolation", false},
	{"\\(?(?:\\\\[dw]|\\[[^]]+-[^]]+\\])[+*]\\)?|\\(?\\.[*+]\\)?|\\*+", "{_}", "a pattern", false},
	{"\\[\\^?(?:\\w-\\w)+\\]|(?<=:)\\?+(?=:|$)", "{_}", "a pattern", false},
	{"(?:\\?+|%)$", "{_}", "a pattern", true},
	{"%(?:\\(\\w+\\))?[sdv]\\M|\\$\\w+|<\\w+>|[#$]?\\{\\{ *\\w+ *\\}\\}$|\\[\\w*id\\]|(?<=[/:]):\\w*id\\M", "{_}", "another language's interpolation", true},
	{"\xc2\xa0|\xe2\x80\x87|\xe2\x80\x8b|\xe2\x80\xaf|\xef\xbb\xbf", "", "a stray no-break or zero-width space", false},
};

static char *
first_match(const char *string, const char *regex)
{
	LOCAL_FCINFO(call, 2);
	Datum		match;

	InitFunctionCallInfoData(*call, NULL, 2, C_COLLATION_OID, NULL, NULL);
	call->args[0].value = CStringGetTextDatum(string);
	call->args[1].value = CStringGetTextDatum(regex);
	call->args[0].isnull = call->args[1].isnull = false;
	match = textregexsubstr(call);
	return call->isnull ? NULL : TextDatumGetCString(match);
}

MlcPlaceholder *
mlc_placeholder_find(const MlcRule *rule)
{
	for (size_t i = 0; i < lengthof(placeholders); i++)
	{
		char	   *found = first_match(rule->key, placeholders[i].regex);
		MlcPlaceholder *placeholder;
		MlcKeyError error;
		Datum		meant;

		if (found == NULL || (placeholders[i].needs_constant && rule->template->ncolumns > 0))
			continue;
		meant = DirectFunctionCall4Coll(textregexreplace, C_COLLATION_OID, CStringGetTextDatum(rule->key),
										CStringGetTextDatum(placeholders[i].regex),
										CStringGetTextDatum(placeholders[i].replacement), CStringGetTextDatum("g"));
		placeholder = palloc(sizeof(MlcPlaceholder));
		placeholder->description = psprintf("In the template, \"%s\" looks like %s, but is literal text here.", found, placeholders[i].kind);
		placeholder->meant = mlc_key_parse_any(TextDatumGetCString(meant), &error);
		if (placeholder->meant)
			placeholder->meant->verbatim = true;
		return placeholder;
	}
	return NULL;
}
