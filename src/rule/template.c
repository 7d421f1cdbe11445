/*-------------------------------------------------------------------------
 *
 * rule/template.c
 *	  Gives a key template the types of its columns.
 *
 * Works under a historic snapshot, so a decoded purge has the types of its own time.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "access/transam.h"
#include "base/fault.h"
#include "catalog/pg_attribute.h"
#include "catalog/pg_class.h"
#include "catalog/pg_type.h"
#include "model/keytype.h"
#include "rule/template.h"
#include "utils/lsyscache.h"
#include "utils/syscache.h"

/* Unlike getBaseType(), this bears a domain that has just been dropped. */
static Oid
base_type(Oid type)
{
	while (type >= FirstGenbkiObjectId)
		type = GetSysCacheOid1(TYPEOID, Anum_pg_type_typbasetype, ObjectIdGetDatum(type));
	return type;
}

MlcKeyType
mlc_template_type(Oid type)
{
	switch (base_type(type))
	{
		case INT2OID:
			return MLC_KEY_INT2;
		case INT4OID:
			return MLC_KEY_INT4;
		case INT8OID:
		case OIDOID:
			return MLC_KEY_INT8;
		case UUIDOID:
			return MLC_KEY_UUID;
		case BOOLOID:
			return MLC_KEY_BOOL;
		case DATEOID:
			return MLC_KEY_DATE;
		default:
			return MLC_KEY_TEXT;
	}
}

void
mlc_template_set_type(MlcTemplate *template, int column, Oid type, bool takes_null)
{
	uint32		bit = template->verbatim ? 1U << column : 0;

	template->types[column] = mlc_template_type(type);
	if (takes_null)
		template->nullable |= bit;
	if (base_type(type) == BPCHAROID)
		template->padded |= bit;
	if (base_type(type) == NUMERICOID)
		template->decimal |=bit;
}

bool
mlc_template_presumes_nulls(const MlcTemplate *template)
{
	return template->ncolumns > 1;
}

/* The parameters in a query's view and the columns of a foreign table do not tell. */
static bool
is_nullable(const MlcTemplate *template, Form_pg_attribute column)
{
	char		kind = get_rel_relkind(column->attrelid);

	if (column->attnotnull)
		return false;
	return (kind != RELKIND_VIEW && kind != RELKIND_FOREIGN_TABLE) || mlc_template_presumes_nulls(template);
}

void
mlc_template_set_types(MlcTemplate *template, Oid relid)
{
	for (int i = 0; template->verbatim && i < template->nparts; i++)
	{
		if (mlc_keytype_may_be_list(template, i) && !SearchSysCacheExistsAttName(relid, template->parts[i].text))
			mlc_keytype_make_list(template, i);
	}
	for (int i = 0; i < template->ncolumns; i++)
	{
		HeapTuple	tuple = SearchSysCacheAttName(relid, template->columns[i]);
		Form_pg_attribute column;

		if (tuple == NULL)
		{
			template->untyped = true;
			template->types[i] = MLC_KEY_TEXT;
			continue;
		}
		column = (Form_pg_attribute) GETSTRUCT(tuple);
		mlc_template_set_type(template, i, column->atttypid, is_nullable(template, column));
		ReleaseSysCache(tuple);

		/* The primary may widen its column at any time. */
		if ((template->types[i] == MLC_KEY_INT2 || template->types[i] == MLC_KEY_INT4) &&
			get_rel_relkind(relid) == RELKIND_FOREIGN_TABLE && !MLC_FAULT_SKIP("remote-bigint"))
			template->types[i] = MLC_KEY_INT8;
	}
}

static void
refuse(const char *key, const char *detail, const char *hint)
{
	ereport(ERROR,
			(errcode(ERRCODE_SYNTAX_ERROR),
			 errmsg("invalid key template '%s'", key),
			 errdetail("%s", detail),
			 hint ? errhint("%s", hint) : 0));
}

MlcTemplate *
mlc_template_parse(const char *key, bool verbatim)
{
	MlcKeyError error;
	MlcTemplate *template = NULL;

	if (verbatim || mlc_key_is_storable(key, &error))
		template = mlc_key_parse_any(key, &error);
	if (template == NULL)
		refuse(key, error.detail, error.hint);
	else
		template->verbatim = verbatim;
	return template;
}

static void
check_verbatim(const MlcTemplate *template, const char *key)
{
	bool		has_literal = template->ncolumns == 0;

	for (int i = 0; i < template->nparts; i++)
		has_literal |= !template->parts[i].is_column;
	if (!has_literal)
		refuse(key, "It must have literal text, so that its keys can be told apart from other keys in Redis.", NULL);
	if (mlc_key_variants(template) > MLC_KEY_MAX_VARIANTS)
		refuse(key, psprintf("Its lists of words, such as {en|de}, give more than %d keys for one row.", MLC_KEY_MAX_VARIANTS),
			   "Split the lists among several rules.");
	for (int i = 0; i < template->nlists; i++)
	{
		char	   *words = psprintf("|%s|", template->columns[template->ncolumns + i]);

		if (strstr(words, "| ") || strstr(words, " |"))
			refuse(key, "A word of a list cannot begin or end with a blank.", "Write a list as {en|de}.");
	}
}

void
mlc_template_check(const MlcTemplate *template, const char *key)
{
	MlcKeyError error;

	if (template->verbatim)
		check_verbatim(template, key);
	if (template->verbatim || template->untyped || mlc_keytype_is_delimited(template))
		return;

	/* The parser that demands separators has the words for it. */
	if (mlc_key_parse(key, &error) == NULL)
		refuse(key, error.detail, error.hint);
}
