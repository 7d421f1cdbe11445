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

#include "access/transam.h"
#include "catalog/pg_attribute.h"
#include "catalog/pg_type.h"
#include "model/keytype.h"
#include "rule/template.h"
#include "utils/syscache.h"

MlcKeyType
mlc_template_type(Oid type)
{
	/* Unlike getBaseType(), this bears a domain that has just been dropped. */
	while (type >= FirstGenbkiObjectId)
		type = GetSysCacheOid1(TYPEOID, Anum_pg_type_typbasetype, ObjectIdGetDatum(type));
	switch (type)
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
mlc_template_set_types(MlcTemplate *template, Oid relid)
{
	for (int i = 0; i < template->ncolumns; i++)
	{
		Oid			type = GetSysCacheOid2(ATTNAME, Anum_pg_attribute_atttypid,
										   ObjectIdGetDatum(relid),
										   CStringGetDatum(template->columns[i]));

		template->untyped |= !OidIsValid(type);
		template->types[i] = mlc_template_type(type);
	}
}

void
mlc_template_check_delimited(const MlcTemplate *template, const char *key)
{
	MlcKeyError error;

	if (template->untyped || mlc_keytype_is_delimited(template))
		return;

	/* The parser that demands separators has the words for it. */
	if (mlc_key_parse(key, &error) == NULL)
		ereport(ERROR,
				(errcode(ERRCODE_SYNTAX_ERROR),
				 errmsg("invalid key template '%s'", key),
				 errdetail("%s", error.detail),
				 errhint("%s", error.hint)));
}
