/*-------------------------------------------------------------------------
 *
 * queries/read/sample.c
 *	  A call of mlcache.query() with all that it takes to make it again.
 *
 * An audit runs these texts, so they stay in shared memory (queries/shared/samples.c) and never
 * go through Redis, which anybody may have written.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/formats.h"
#include "base/list.h"
#include "catalog/pg_class.h"
#include "common/hashfn.h"
#include "libpq/pqformat.h"
#include "miscadmin.h"
#include "queries/read/sample.h"
#include "queries/recording/depend/scope.h"
#include "queries/shared/samples.h"
#include "queries/shared/watched.h"
#include "utils/guc.h"

static void
put_text(StringInfo out, const char *text)
{
	pq_sendbyte(out, text != NULL);
	if (text)
		appendBinaryStringInfo(out, text, (int) strlen(text) + 1);
}

static void
put_setting(StringInfo out, const char *name)
{
	put_text(out, name);
	put_text(out, GetConfigOption(name, true, false));
}

static char *
get_text(StringInfo in)
{
	return pq_getmsgbyte(in) ? pstrdup(pq_getmsgrawstring(in)) : NULL;
}

/* A list of names and values ends with a NULL name. */
static List *
get_items(StringInfo in)
{
	List	   *items = NIL;
	char	   *name;

	while ((name = get_text(in)) != NULL)
		items = lappend(items, mlc_scope_item(name, get_text(in)));
	return items;
}

/* Whether it may read any table, and then those that are known, up to InvalidOid. */
static void
put_relations(StringInfo out, const MlcUses *uses)
{
	pq_sendbyte(out, (uses->sees & (MLC_SEES_UNKNOWN | MLC_SEES_ANY_TABLE)) != 0);
	foreach_ptr(MlcUse, use, uses->all)
	{
		if (use->class == RelationRelationId)
			pq_sendint32(out, use->object);
	}
	pq_sendint32(out, InvalidOid);
}

static bool
has_relation(StringInfo in, Oid root)
{
	bool		found = pq_getmsgbyte(in);
	Oid			relid;

	while (OidIsValid(relid = pq_getmsgint(in, sizeof(Oid))))
		found = found || mlc_watched_root(relid) == root;
	return found;
}

static void
put_authors(StringInfo out, const MlcUses *uses)
{
	foreach_ptr(MlcUse, use, uses->all)
	{
		if (use->is_code)
			pq_sendint32(out, use->owner);
	}
	pq_sendint32(out, InvalidOid);
}

static List *
get_authors(StringInfo in)
{
	List	   *authors = NIL;
	Oid			author;

	while (OidIsValid(author = pq_getmsgint(in, sizeof(Oid))))
		authors = lappend_oid(authors, author);
	return authors;
}

void
mlc_sample_keep(const char *key, const MlcQueryCall *call, const MlcUses *uses, List *scope)
{
	StringInfoData out;

	initStringInfo(&out);
	put_relations(&out, uses);
	put_text(&out, key);
	pq_sendint32(&out, GetUserId());
	put_authors(&out, uses);
	put_text(&out, call->text);
	pq_sendint32(&out, call->nparams);
	for (int i = 0; i < call->nparams; i++)
		put_text(&out, call->params[i]);
	pq_sendint64(&out, uses->digest);
	put_setting(&out, "search_path");
	put_setting(&out, "row_security");
	foreach_format(format)
		put_setting(&out, format->name);
	put_text(&out, NULL);
	foreach_ptr(MlcScopeItem, item, scope)
	{
		put_text(&out, item->name);
		put_text(&out, item->value);
	}
	put_text(&out, NULL);
	mlc_samples_keep(MLC_SAMPLE_QUERY, hash_bytes_extended((const unsigned char *) key, (int) strlen(key), 0), &out);
	pfree(out.data);
}

static MlcSampledCall *
get_call(StringInfo in)
{
	MlcSampledCall *sample = palloc0(sizeof(MlcSampledCall));

	sample->key = get_text(in);
	sample->role = pq_getmsgint(in, sizeof(Oid));
	sample->authors = get_authors(in);
	sample->call.text = get_text(in);
	sample->call.nparams = (int) pq_getmsgint(in, sizeof(int32));
	sample->call.params = palloc(sizeof(char *) * sample->call.nparams);
	for (int i = 0; i < sample->call.nparams; i++)
		sample->call.params[i] = get_text(in);
	sample->digest = pq_getmsgint64(in);
	sample->formats = get_items(in);
	sample->scope = get_items(in);
	pq_getmsgend(in);
	return sample;
}

MlcSampledCall *
mlc_sample_next(int *cursor, Oid relid)
{
	Oid			root = mlc_watched_root(relid);
	StringInfoData in;

	for (initStringInfo(&in); mlc_samples_next(MLC_SAMPLE_QUERY, cursor, &in); resetStringInfo(&in))
		if (has_relation(&in, root))
			return get_call(&in);
	return NULL;
}
