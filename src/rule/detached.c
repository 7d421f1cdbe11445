/*-------------------------------------------------------------------------
 *
 * rule/detached.c
 *	  Remembers the key templates of rules that are gone.
 *
 * Once its rule is gone, the key of a row looks like a free key that nobody has
 * set, and get() would answer NULL, which callers take for "no such row".  So
 * the template stays in the table mlcache.detached, and reading one of its keys
 * is an error until a rule gives the key again or mlcache.set() claims it.
 *
 * Decoding can see catalogs from before there was such a table, and remembers nothing there.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "access/tableam.h"
#include "access/xact.h"
#include "base/compat.h"
#include "base/list.h"
#include "catalog/indexing.h"
#include "catalog/namespace.h"
#include "mb/pg_wchar.h"
#include "rule/detached.h"
#include "rule/inval.h"
#include "rule/succession.h"
#include "utils/builtins.h"
#include "utils/inval.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/rel.h"

/* A row of mlcache.detached. */
typedef struct Former
{
	char	   *text;
	MlcTemplate *template;
	ItemPointerData tid;
} Former;

static MemoryContext context = NULL;
static List *formers = NIL;
static uint64 read_at = 0;		/* mlc_inval_changes when they were read */

Oid
mlc_detached_relid(void)
{
	return get_relname_relid("detached", get_namespace_oid("mlcache", true));
}

/* Opens the table and reads it into formers.  NULL: there is no such table. */
static Relation
open_and_read(LOCKMODE mode)
{
	Oid			relid = mlc_detached_relid();
	Relation	table = OidIsValid(relid) ? try_table_open(relid, mode) : NULL;
	uint64		changes = mlc_inval_changes;
	SysScanDesc scan;
	HeapTuple	tuple;

	if (context == NULL)
		context = AllocSetContextCreate(CacheMemoryContext, "mlcache detached",
										ALLOCSET_SMALL_SIZES);
	MemoryContextReset(context);
	formers = NIL;
	read_at = 0;
	if (table == NULL)
		return NULL;
	scan = systable_beginscan(table, InvalidOid, false, NULL, 0, NULL);
	while (HeapTupleIsValid(tuple = systable_getnext(scan)))
	{
		MemoryContext old = MemoryContextSwitchTo(context);
		Former	   *former = palloc(sizeof(Former));
		MlcKeyError error;
		bool		isnull;

		former->text = TextDatumGetCString(heap_getattr(tuple, 1, RelationGetDescr(table),
														&isnull));
		former->template = mlc_key_parse_any(former->text, &error);
		former->tid = tuple->t_self;
		if (former->template)
			formers = lappend(formers, former);
		MemoryContextSwitchTo(old);
	}
	systable_endscan(scan);
	read_at = changes;
	return table;
}

List *
mlc_detached_all(void)
{
	Relation	table = open_and_read(AccessShareLock);
	List	   *templates = NIL;
	MlcKeyError error;

	if (table)
		table_close(table, AccessShareLock);
	foreach_ptr(Former, former, formers)
		templates = lappend(templates, mlc_key_parse_any(former->text, &error));
	return templates;
}

static bool
gives(const Former *former, const char *key, uint32 keylen)
{
	char	   *values[MLC_KEY_MAX_COLUMNS];

	return mlc_key_match(former->template, key, keylen, values);
}

/* The first that gives the key; anew: whatever has been read before. */
static Former *
find(const char *key, uint32 keylen, bool anew)
{
	ListCell   *lc;

	mlc_inval_catch_up();
	if (anew || read_at != mlc_inval_changes)
	{
		Relation	table = open_and_read(AccessShareLock);

		if (table)
			table_close(table, AccessShareLock);
	}
	foreach(lc, formers)
		if (gives(lfirst(lc), key, keylen))
		return lfirst(lc);
	return NULL;
}

void
mlc_detached_add(const MlcRule *rule)
{
	Relation	table = rule->tag || mlc_rule_is_source(rule) ? NULL : open_and_read(RowExclusiveLock);
	bool		known = false;
	ListCell   *lc;

	mlc_succession_rule_gone(rule);
	if (table == NULL)
		return;
	foreach(lc, formers)
		known |= strcmp(((Former *) lfirst(lc))->text, rule->key) == 0;
	if (!known)
	{
		Datum		key = CStringGetTextDatum(rule->key);
		bool		isnull = false;

		CatalogTupleInsert(table, heap_form_tuple(RelationGetDescr(table), &key, &isnull));
		CacheInvalidateRelcache(table);
	}
	table_close(table, NoLock);
}

void
mlc_detached_check(const char *key, uint32 keylen)
{
	/* A plain DELETE tells no session, so look again before refusing. */
	Former	   *former = find(key, keylen, false) ? find(key, keylen, true) : NULL;

	if (former)
		ereport(ERROR,
				(errcode(ERRCODE_UNDEFINED_OBJECT),
				 errmsg("no cache rule gives the key \"%s\" any more",
						pnstrdup(key, pg_mbcliplen(key, keylen, 100))),
				 errdetail("Cache rule '%s' was detached, or its table was dropped.",
						   former->text),
				 errhint("Attach the table again. To use these keys without a rule: DELETE FROM mlcache.detached WHERE key = %s;",
						 quote_literal_cstr(former->text))));
}

void
mlc_detached_release(const char *key, uint32 keylen)
{
	Relation	table = find(key, keylen, false) ? open_and_read(RowExclusiveLock) : NULL;
	ListCell   *lc;

	if (table == NULL)
		return;
	foreach(lc, formers)
	{
		Former	   *former = lfirst(lc);
		TM_FailureData failure;

		/* This fails only where another transaction has deleted the row. */
		if (gives(former, key, keylen))
			(void) mlc_table_tuple_delete(table, &former->tid, GetCurrentCommandId(true),
										  InvalidSnapshot, InvalidSnapshot, true,
										  &failure);
	}
	CacheInvalidateRelcache(table);
	table_close(table, NoLock);
	CommandCounterIncrement();
}
