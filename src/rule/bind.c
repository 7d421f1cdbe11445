/*-------------------------------------------------------------------------
 *
 * rule/bind.c
 *	  A rule as it applies to one relation: where its columns are, how they
 *	  become text, and the key of a row.
 *
 * What is found out here holds until the relation's next invalidation; the
 * cache in rule/rule.c sees to that.  Works under a historic snapshot.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "access/transam.h"
#include "base/compat.h"
#include "base/fault.h"
#include "catalog/namespace.h"
#include "catalog/pg_proc.h"
#include "catalog/pg_trigger.h"
#include "catalog/pg_type.h"
#include "commands/trigger.h"
#include "funcapi.h"
#include "model/tag.h"
#include "rule/bind.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"
#include "utils/syscache.h"

bool
mlc_bind_identity_covers(Relation relation, const AttrNumber *attnums, int n)
{
	Oid			index;
	Relation	desc;
	bool		all = true;

	if (relation->rd_rel->relreplident == REPLICA_IDENTITY_FULL)
		return true;

	index = RelationGetReplicaIndex(relation);
	if (!OidIsValid(index))
		return false;
	desc = RelationIdGetRelation(index);
	if (!RelationIsValid(desc))
		return false;
	for (int i = 0; i < n && all; i++)
	{
		bool		found = false;

		for (int j = 0; j < desc->rd_index->indnkeyatts && !found; j++)
			found = desc->rd_index->indkey.values[j] == attnums[i];
		all = found;
	}
	RelationClose(desc);
	return all;
}

Oid
mlc_bind_capture_function(void)
{
	return GetSysCacheOid3(PROCNAMEARGSNSP, Anum_pg_proc_oid, CStringGetDatum("capture"),
						   PointerGetDatum(buildoidvector(NULL, 0)),
						   ObjectIdGetDatum(get_namespace_oid("mlcache", true)));
}

char
mlc_bind_trigger_state(Relation relation, Oid *found)
{
	Oid			function = mlc_bind_capture_function();
	TriggerDesc *all = relation->trigdesc;
	char		state = '\0';

	for (int i = 0; all && i < all->numtriggers && state != TRIGGER_FIRES_ALWAYS; i++)
	{
		Trigger    *trigger = &all->triggers[i];

		if (trigger->tgfoid != function || trigger->tgqual || trigger->tgnattr > 0 ||
			trigger->tgtype != (TRIGGER_TYPE_ROW | TRIGGER_TYPE_INSERT |
								TRIGGER_TYPE_UPDATE | TRIGGER_TYPE_DELETE))
			continue;
		state = trigger->tgenabled;
		if (found)
			*found = trigger->tgoid;
	}
	return state;
}

/* Types whose text form depends on no setting. */
static bool
type_is_plain(Oid type)
{
	switch (type)
	{
		case INT2OID:
		case INT4OID:
		case INT8OID:
		case OIDOID:
		case BOOLOID:
		case NUMERICOID:
		case TEXTOID:
		case VARCHAROID:
		case BPCHAROID:
		case NAMEOID:
		case CHAROID:
		case UUIDOID:
		case INETOID:
		case CIDROID:
		case MACADDROID:
			return true;
		default:
			return get_typtype(type) == TYPTYPE_ENUM;
	}
}

/*
 * May the text depend on search_path, and on who may use which schema?  That of
 * a type of a user may, for all we know.
 */
static bool
type_needs_disguise(Oid type)
{
	Oid			element;

	switch (type)
	{
		case REGPROCOID:
		case REGPROCEDUREOID:
		case REGOPEROID:
		case REGOPERATOROID:
		case REGCLASSOID:
		case REGTYPEOID:
		case REGCONFIGOID:
		case REGDICTIONARYOID:
		case REGCOLLATIONOID:
			return true;
		default:
			break;
	}
	element = get_element_type(type);
	if (OidIsValid(element))
		return type_needs_disguise(element);
	switch (get_typtype(type))
	{
		case TYPTYPE_DOMAIN:
			return type_needs_disguise(getBaseType(type));
		case TYPTYPE_ENUM:
			return false;
		case TYPTYPE_COMPOSITE:
			return true;
		default:
			return type >= FirstNormalObjectId;
	}
}

static bool
payload_needs_disguise(TupleDesc payload)
{
	for (int i = 0; i < payload->natts; i++)
		if (type_needs_disguise(TupleDescAttr(payload, i)->atttypid))
			return true;
	return false;
}

static AttrNumber
find_column(TupleDesc desc, const char *name)
{
	for (int i = 0; i < desc->natts; i++)
	{
		Form_pg_attribute att = TupleDescAttr(desc, i);

		if (!att->attisdropped && strcmp(NameStr(att->attname), name) == 0)
			return att->attnum;
	}
	return InvalidAttrNumber;
}

/*
 * The payload of a partition takes the columns in the root's order, so that
 * it reads like what a loader gets from the root.  Every payload has a descriptor
 * of its own, since a lookup of the table's row type would lock the table.
 */
static bool
bind_payload(MlcRule *rule, Relation relation, MlcBinding *binding,
			 const char **missing)
{
	TupleDesc	desc = RelationGetDescr(relation);
	const char **names;
	int			n = 0;

	if (rule->ncolumns > 0)
	{
		names = (const char **) rule->columns;
		n = rule->ncolumns;
	}
	else
	{
		Relation	root = NULL;
		TupleDesc	rootdesc = desc;

		if (rule->relid != RelationGetRelid(relation))
		{
			root = RelationIdGetRelation(rule->relid);
			if (!RelationIsValid(root))
			{
				*missing = "the root of the partitioned table";
				return false;
			}
			rootdesc = RelationGetDescr(root);
		}
		names = palloc(sizeof(char *) * Max(rootdesc->natts, 1));
		for (int i = 0; i < rootdesc->natts; i++)
		{
			Form_pg_attribute att = TupleDescAttr(rootdesc, i);

			if (att->attisdropped)
				continue;
			names[n++] = pstrdup(NameStr(att->attname));
		}
		if (root)
			RelationClose(root);
	}

	binding->npayload = n;
	binding->payload_attnums = palloc(sizeof(AttrNumber) * Max(n, 1));
	binding->payload_desc = CreateTemplateTupleDesc(n);
	for (int i = 0; i < n; i++)
	{
		AttrNumber	attnum = find_column(desc, names[i]);

		if (attnum == InvalidAttrNumber)
		{
			*missing = names[i];
			return false;
		}
		binding->payload_attnums[i] = attnum;
		TupleDescCopyEntry(binding->payload_desc, i + 1, desc, attnum);
	}
	TupleDescFinalize(binding->payload_desc);
	BlessTupleDesc(binding->payload_desc);
	return true;
}

bool
mlc_bind_rule(MlcRule *rule, Relation relation, MlcBinding *binding,
			  const char **missing)
{
	TupleDesc	desc = RelationGetDescr(relation);
	MlcTemplate *template = rule->template;

	memset(binding, 0, sizeof(*binding));
	binding->rule = rule;
	if (rule->capture == MLC_CAPTURE_TRIGGER && relation->rd_rel->relkind != RELKIND_VIEW)
	{
		char		state = mlc_bind_trigger_state(relation, NULL);

		binding->unheard = state != TRIGGER_FIRES_ALWAYS && state != TRIGGER_FIRES_ON_ORIGIN;
	}

	for (int i = 0; i < template->ncolumns; i++)
	{
		AttrNumber	attnum = find_column(desc, template->columns[i]);
		Oid			type;

		if (attnum == InvalidAttrNumber)
		{
			*missing = template->columns[i];
			return false;
		}
		if (TupleDescAttr(desc, attnum - 1)->attgenerated == ATTRIBUTE_GENERATED_VIRTUAL && !MLC_FAULT_SKIP("virtual-key"))
			binding->broken = binding->virtual_key = true;
		binding->attnums[i] = attnum;
		type = TupleDescAttr(desc, attnum - 1)->atttypid;
		switch (type)
		{
			case INT2OID:
				binding->renderers[i] = MLC_TEXT_INT2;
				break;
			case INT4OID:
				binding->renderers[i] = MLC_TEXT_INT4;
				break;
			case INT8OID:
				binding->renderers[i] = MLC_TEXT_INT8;
				break;
			case TEXTOID:
			case VARCHAROID:
				binding->renderers[i] = MLC_TEXT_VARLENA;
				break;
			default:
				{
					Oid			output;
					bool		varlena;

					getTypeOutputInfo(type, &output, &varlena);
					fmgr_info_cxt(output, &binding->output[i],
								  CurrentMemoryContext);
					binding->renderers[i] = MLC_TEXT_OUTPUT;
					if (!type_is_plain(type))
						binding->pin_format = true;
					if (type_needs_disguise(type))
						binding->disguise = true;
					break;
				}
		}
	}
	binding->identity = mlc_bind_identity_covers(relation, binding->attnums,
												 template->ncolumns);
	if (mlc_event_has_value(rule->action) || rule->ncolumns > 0)
	{
		if (!bind_payload(rule, relation, binding, missing))
			return false;
		binding->disguise |= rule->action != MLC_OP_INVALIDATE &&
			payload_needs_disguise(binding->payload_desc);
	}
	return true;
}

const char *
mlc_bind_virtual_column(const MlcRule *rule)
{
	for (int i = 0; i < rule->template->ncolumns; i++)
	{
		HeapTuple	column = SearchSysCacheCopyAttName(rule->relid, rule->template->columns[i]);

		if (column && ((Form_pg_attribute) GETSTRUCT(column))->attgenerated == ATTRIBUTE_GENERATED_VIRTUAL)
			return rule->template->columns[i];
	}
	return NULL;
}

MlcRender
mlc_bind_render(MlcBinding *binding, HeapTuple tuple, TupleDesc desc,
				StringInfo out)
{
	MlcTemplate *template = binding->rule->template;
	const char *values[MLC_KEY_MAX_COLUMNS];
	char		numbers[MLC_KEY_MAX_COLUMNS][MAXINT8LEN + 1];

	for (int i = 0; i < template->ncolumns; i++)
	{
		bool		isnull;
		Datum		value = heap_getattr(tuple, binding->attnums[i], desc, &isnull);

		if (isnull && !template->verbatim)
			return MLC_RENDER_NULL;
		values[i] = NULL;
		if (isnull)
			continue;
		switch (binding->renderers[i])
		{
			case MLC_TEXT_INT2:
				pg_itoa(DatumGetInt16(value), numbers[i]);
				values[i] = numbers[i];
				break;
			case MLC_TEXT_INT4:
				pg_ltoa(DatumGetInt32(value), numbers[i]);
				values[i] = numbers[i];
				break;
			case MLC_TEXT_INT8:
				pg_lltoa(DatumGetInt64(value), numbers[i]);
				values[i] = numbers[i];
				break;
			case MLC_TEXT_VARLENA:
				values[i] = TextDatumGetCString(value);
				break;
			case MLC_TEXT_OUTPUT:
				values[i] = OutputFunctionCall(&binding->output[i], value);
				break;
		}
	}
	if (binding->rule->tag)
		return mlc_tag_render(binding->rule->tag, template, values, out);
	return mlc_key_render_all(template, values, out);
}
