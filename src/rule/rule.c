/*-------------------------------------------------------------------------
 *
 * rule/rule.c
 *	  Rules as mlcache.rule has them, and the cache of them by relation.
 *
 * One hash probe on the relation's Oid answers "are there rules?" for every
 * changed row, also when there are none.  An entry is marked invalid by the
 * relcache callback and rebuilt at the next lookup: attach and detach send a
 * relcache invalidation for the relation and all its partitions, which
 * logical decoding replays at the right place in commit order.
 *
 * Nothing here writes.  The callback must not touch the catalogs, so it only
 * marks.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/table.h"
#include "base/catalog.h"
#include "base/hash.h"
#include "base/interval.h"
#include "base/list.h"
#include "catalog/catalog.h"
#include "catalog/namespace.h"
#include "catalog/partition.h"
#include "catalog/pg_type.h"
#include "commands/extension.h"
#include "miscadmin.h"
#include "model/tag.h"
#include "rule/rule.h"
#include "rule/template.h"
#include "storage/lmgr.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"
#include "utils/syscache.h"

typedef struct RuleById
{
	int32		id;				/* hash key */
	bool		valid;
	MemoryContext context;
	MlcRule    *rule;			/* NULL: there is none */
} RuleById;

/* Which rows a scan makes rules of.  That takes far longer than to pass over a row. */
typedef struct RuleChoice
{
	bool		orphans;		/* those without a table, or else the others */
	bool		has_code;		/* a loader or a filter */
	bool		no_documents;	/* nor their sources */
	const char *key_prefix;		/* these three may be NULL */
	const char *loader_prefix;
	const char *near_key;		/* see may_share_keys() */
	bool		first_only;
} RuleChoice;

static HTAB *by_relation = NULL;
static HTAB *by_id = NULL;
static MemoryContext cache_context = NULL;
static Oid	rule_relid = InvalidOid;
static Oid	rule_relation_index = InvalidOid;
static Oid	present_rule_relid = InvalidOid;
static bool present_is_known = false;
static bool rule_relid_is_gone = false;
static Oid	rule_id_index = InvalidOid;

/*
 * Somebody evaluates expressions with a binding in hand (see rule.h).  What an
 * invalidation makes obsolete meanwhile waits in garbage.
 */
int			mlc_rule_busy = 0;
uint64		mlc_rule_changes = 0;
static List *garbage = NIL;

#define PRUNE_ABOVE 8192		/* cached relations */

static void
discard(MemoryContext context)
{
	MemoryContext old;

	if (context == NULL)
		return;
	if (mlc_rule_busy == 0)
	{
		MemoryContextDelete(context);
		return;
	}
	old = MemoryContextSwitchTo(cache_context);
	garbage = lappend(garbage, context);
	MemoryContextSwitchTo(old);
}

/* Frees what is obsolete: garbage, and relations that are likely gone. */
static void
prune(void)
{
	HASH_SEQ_STATUS status;
	MlcRelationRules *entry;
	ListCell   *lc;

	if (mlc_rule_busy > 0)
		return;
	foreach(lc, garbage)
		MemoryContextDelete(lfirst(lc));
	list_free(garbage);
	garbage = NIL;

	if (hash_get_num_entries(by_relation) <= PRUNE_ABOVE)
		return;
	hash_seq_init(&status, by_relation);
	while ((entry = hash_seq_search(&status)) != NULL)
	{
		if (entry->valid)
			continue;
		discard(entry->context);
		hash_search(by_relation, &entry->relid, HASH_REMOVE, NULL);
	}
}

void
mlc_rule_invalidated(Oid relid)
{
	HASH_SEQ_STATUS status;

	if (by_relation == NULL)
		return;
	rule_relid_is_gone = false;
	if (OidIsValid(relid) && relid != rule_relid)
	{
		MlcRelationRules *entry;

		entry = hash_search(by_relation, &relid, HASH_FIND, NULL);
		if (entry)
			entry->valid = false;
	}
	else
	{
		MlcRelationRules *entry;

		rule_relid = InvalidOid;
		mlc_rule_changes++;
		hash_seq_init(&status, by_relation);
		while ((entry = hash_seq_search(&status)) != NULL)
			entry->valid = false;
	}

	/* rules found by id are few and cheap to find again */
	{
		RuleById   *entry;

		hash_seq_init(&status, by_id);
		while ((entry = hash_seq_search(&status)) != NULL)
			entry->valid = false;
	}
}

static void
init(void)
{
	if (by_relation)
		return;

	cache_context = AllocSetContextCreate(CacheMemoryContext, "mlcache rules",
										  ALLOCSET_DEFAULT_SIZES);
	by_id = mlc_hash_create(cache_context, "mlcache rules by id", 64, sizeof(int32), sizeof(RuleById));
	by_relation = mlc_hash_create(cache_context, "mlcache rules by relation", 128, sizeof(Oid), sizeof(MlcRelationRules));
}

pg_attribute_hot Oid
mlc_rule_relid(void)
{
	Oid			nsp;

	init();
	if (!OidIsValid(rule_relid) && !rule_relid_is_gone)
	{
		nsp = get_namespace_oid("mlcache", true);

		/* Without the extension, a schema of this name is anybody's. */
		if (OidIsValid(nsp) && OidIsValid(get_extension_oid("mlcache", true)))
		{
			rule_relation_index = get_relname_relid("rule_relation_idx", nsp);
			rule_id_index = get_relname_relid("rule_pkey", nsp);
			rule_relid = get_relname_relid("rule", nsp);
		}

		/*
		 * In the past there may be the table of an extension that has been
		 * dropped since.  Its file is gone, so its rules cannot be known any
		 * more; nor do they count.
		 */
		if (HistoricSnapshotActive() && present_is_known &&
			rule_relid != present_rule_relid)
		{
			rule_relid = InvalidOid;
			rule_relid_is_gone = true;
		}
	}
	return rule_relid;
}

void
mlc_rule_look_at_present(void)
{
	Assert(!HistoricSnapshotActive());
	init();
	rule_relid = InvalidOid;
	rule_relid_is_gone = false;
	present_rule_relid = mlc_rule_relid();
	present_is_known = true;
}

int
mlc_rule_consistency_parse(const char *name)
{
	if (strcmp(name, "strong") == 0)
		return MLC_STRONG;
	if (strcmp(name, "eventual") == 0)
		return MLC_EVENTUAL;
	if (strcmp(name, "weak") == 0)
		return MLC_WEAK;
	return -1;
}

int
mlc_rule_action_parse(const char *name)
{
	/* What sets "delete" apart is its verbatim template. */
	if (strcmp(name, "invalidate") == 0 || mlc_template_is_verbatim(name))
		return MLC_OP_INVALIDATE;
	if (strcmp(name, "update") == 0)
		return MLC_OP_UPDATE;
	if (strcmp(name, "replicate") == 0)
		return MLC_OP_REPLICATE;
	if (strcmp(name, "refresh") == 0)
		return MLC_OP_REFRESH;
	return -1;
}

/* A text column of a rule, NULL for SQL NULL, in the current context. */
static char *
text_column(HeapTuple tuple, TupleDesc desc, int attnum)
{
	bool		isnull;
	Datum		value = heap_getattr(tuple, attnum, desc, &isnull);

	return isnull ? NULL : TextDatumGetCString(value);
}

static int64
int8_column(HeapTuple tuple, TupleDesc desc, int attnum)
{
	bool		isnull;
	Datum		value = heap_getattr(tuple, attnum, desc, &isnull);

	return isnull ? 0 : DatumGetInt64(value);
}

static int
names_column(HeapTuple tuple, TupleDesc desc, int attnum, char ***names)
{
	bool		isnull;
	Datum		value = heap_getattr(tuple, attnum, desc, &isnull);
	Datum	   *elems;
	int			n;

	if (isnull)
		return 0;
	deconstruct_array(DatumGetArrayTypeP(value), NAMEOID, NAMEDATALEN, false,
					  TYPALIGN_CHAR, &elems, NULL, &n);
	*names = palloc(sizeof(char *) * Max(n, 1));
	for (int i = 0; i < n; i++)
		(*names)[i] = pstrdup(NameStr(*DatumGetName(elems[i])));
	return n;
}

/*
 * The default is not stored, so it holds for the rules of every release, and follows a change of
 * the action.  Replicated rows that have expired would not be loaded again.
 */
static int64
expiry_of(const MlcRule *rule)
{
	if (rule->ttl >= MLC_INTERVAL_MAX)
		return 0;
	if (rule->ttl > 0)
		return Min(rule->ttl, MLC_REDIS_TIME_MAX);
	return rule->action == MLC_OP_REPLICATE ? 0 : MLC_DEFAULT_EXPIRY;
}

MlcRule *
mlc_rule_from_tuple(HeapTuple tuple, TupleDesc desc)
{
	MlcRule    *rule = palloc0(sizeof(MlcRule));
	MlcKeyError error;
	bool		isnull;

	rule->id = DatumGetInt32(heap_getattr(tuple, MLC_RULE_ID, desc, &isnull));
	rule->relid = DatumGetObjectId(heap_getattr(tuple, MLC_RULE_RELATION,
												desc, &isnull));
	rule->key = text_column(tuple, desc, MLC_RULE_KEY);
	rule->tag = text_column(tuple, desc, MLC_RULE_TAG);
	if (rule->key)
		rule->template = mlc_key_parse_any(rule->key, &error);
	else
	{
		rule->key = rule->tag ? rule->tag : pstrdup("");
		rule->template = mlc_tag_parse(rule->key);
	}
	if (rule->template == NULL)
		ereport(ERROR,
				(errcode(ERRCODE_DATA_CORRUPTED),
				 errmsg("cache rule %d has an invalid key template", rule->id),
				 errdetail("%s", error.detail)));
	rule->action = mlc_rule_action_parse(text_column(tuple, desc, MLC_RULE_ACTION));
	rule->consistency = mlc_rule_consistency_parse(text_column(tuple, desc, MLC_RULE_CONSISTENCY));
	rule->capture = text_column(tuple, desc, MLC_RULE_CAPTURE)[0];
	rule->ttl = int8_column(tuple, desc, MLC_RULE_TTL);
	rule->expiry = expiry_of(rule);
	rule->negative_ttl = Min(int8_column(tuple, desc, MLC_RULE_NEGATIVE_TTL), MLC_REDIS_TIME_MAX);
	rule->stale = Min(int8_column(tuple, desc, MLC_RULE_STALE), MLC_REDIS_TIME_MAX);
	rule->ncolumns = names_column(tuple, desc, MLC_RULE_COLUMNS, &rule->columns);
	rule->loader = text_column(tuple, desc, MLC_RULE_LOADER);
	if (rule->loader && strpbrk(rule->loader, "\r\n") == NULL &&
		sscanf(rule->loader, MLC_RULE_DOCUMENT "%d", &rule->document) == 1 &&
		mlc_rule_is_source(rule))
		rule->loader = NULL;
	rule->template->wide = mlc_rule_is_indirect(rule);
	rule->template->verbatim = mlc_template_is_verbatim(text_column(tuple, desc, MLC_RULE_ACTION));
	if (rule->tag == NULL && !mlc_rule_is_indirect(rule))
		mlc_template_set_types(rule->template, rule->relid);
	rule->filter = text_column(tuple, desc, MLC_RULE_FILTER);
	rule->nservers = names_column(tuple, desc, MLC_RULE_SERVERS, &rule->servers);
	rule->degrade = strcmp(text_column(tuple, desc, MLC_RULE_ON_UNREACHABLE), "degrade") == 0;
	rule->secret = int8_column(tuple, desc, MLC_RULE_SECRET);
	rule->origin = (uint32) rule->secret;
	rule->stat = mlc_segment_rule_stat(MyDatabaseId, rule->id);
	return rule;
}

/*
 * The owner of the database may read mlcache.rule, for pg_dump.  So secrets are
 * stored XOR a mask, in a table that is not dumped.  It is 0 in version 1.0.
 */
static Oid
mask_relid(void)
{
	return get_relname_relid("secret_mask", get_namespace_oid("mlcache", true));
}

static int64
secret_mask(void)
{
	Oid			relid = mask_relid();
	Relation	relation = OidIsValid(relid) ? try_table_open(relid, AccessShareLock) : NULL;
	SysScanDesc scan;
	HeapTuple	tuple;
	int64		mask = 0;

	if (relation == NULL)
		return 0;
	scan = systable_beginscan(relation, InvalidOid, false, NULL, 0, NULL);
	if (HeapTupleIsValid(tuple = systable_getnext(scan)))
		mask = int8_column(tuple, RelationGetDescr(relation), 1);
	systable_endscan(scan);
	table_close(relation, AccessShareLock);
	return mask;
}

/*
 * A historic snapshot finds the present file of a user catalog table, but the
 * file that its index had then, which REINDEX or VACUUM FULL may have removed.
 * The caller has locked the relation.
 */
static bool
has_same_file(Oid relid)
{
	Snapshot	present;
	Form_pg_class form;

	if (!OidIsValid(relid) || !HistoricSnapshotActive())
		return OidIsValid(relid);
	present = RegisterSnapshot(GetNonHistoricCatalogSnapshot(RelationRelationId));
	form = mlc_catalog_form(RelationRelationId, present, relid);
	UnregisterSnapshot(present);
	return form && OidIsValid(form->relfilenode) &&
		form->relfilenode == GetSysCacheOid1(RELOID, Anum_pg_class_relfilenode, ObjectIdGetDatum(relid));
}

/* The bytes of a text column, which have no terminator.  False for NULL. */
static bool
raw_column(HeapTuple tuple, TupleDesc desc, int attnum, const char **bytes, size_t *len)
{
	bool		isnull;
	Datum		value = heap_getattr(tuple, attnum, desc, &isnull);
	text	   *content;

	if (isnull)
		return false;
	content = DatumGetTextPP(value);
	*bytes = VARDATA_ANY(content);
	*len = VARSIZE_ANY_EXHDR(content);
	return true;
}

static bool
column_begins_with(HeapTuple tuple, TupleDesc desc, int attnum, const char *prefix)
{
	const char *bytes;
	size_t		len;

	return raw_column(tuple, desc, attnum, &bytes, &len) && len >= strlen(prefix) && memcmp(bytes, prefix, strlen(prefix)) == 0;
}

/* Templates that differ before the first brace of either have no key in common. */
static bool
may_share_keys(HeapTuple tuple, TupleDesc desc, const char *key)
{
	const char *bytes;
	size_t		len;

	if (!raw_column(tuple, desc, MLC_RULE_KEY, &bytes, &len))
		return false;
	for (size_t i = 0; i < len && key[i] != '\0' && key[i] != '{' && bytes[i] != '{'; i++)
	{
		if (key[i] != bytes[i])
			return false;
	}
	return true;
}

/* A user's loader that began like a document's mark would need a second line. */
static bool
is_of_document(HeapTuple tuple, TupleDesc desc)
{
	const char *bytes;
	size_t		len;

	if (!column_begins_with(tuple, desc, MLC_RULE_LOADER, MLC_RULE_DOCUMENT) || !raw_column(tuple, desc, MLC_RULE_LOADER, &bytes, &len))
		return false;
	return memchr(bytes, '\n', len) == NULL && memchr(bytes, '\r', len) == NULL;
}

static bool
is_chosen(HeapTuple tuple, TupleDesc desc, const RuleChoice *choice)
{
	bool		isnull;

	if (choice->has_code && heap_attisnull(tuple, MLC_RULE_LOADER, desc) && heap_attisnull(tuple, MLC_RULE_FILTER, desc))
		return false;
	if (choice->no_documents && is_of_document(tuple, desc))
		return false;
	if (choice->key_prefix && !column_begins_with(tuple, desc, MLC_RULE_KEY, choice->key_prefix))
		return false;
	if (choice->near_key && !may_share_keys(tuple, desc, choice->near_key))
		return false;
	if (choice->loader_prefix && !column_begins_with(tuple, desc, MLC_RULE_LOADER, choice->loader_prefix))
		return false;
	if (DatumGetInt32(heap_getattr(tuple, MLC_RULE_ID, desc, &isnull)) == MLC_RULE_FREE)
		return false;
	return choice->orphans != SearchSysCacheExists1(RELOID, heap_getattr(tuple, MLC_RULE_RELATION, desc, &isnull));
}

/* Appends the chosen rules of a scan that the list lacks, and ends the scan. */
static List *
add_scanned(List *rules, SysScanDesc scan, int64 mask, const RuleChoice *choice)
{
	TupleDesc	desc = RelationGetDescr(scan->heap_rel);
	List	   *known = NIL;
	HeapTuple	tuple;

	foreach_ptr(MlcRule, rule, rules)
		known = lappend_int(known, rule->id);
	while (HeapTupleIsValid(tuple = systable_getnext(scan)))
	{
		MlcRule    *rule;

		if (choice && !is_chosen(tuple, desc, choice))
			continue;
		rule = mlc_rule_from_tuple(tuple, desc);
		rule->secret ^= mask;
		if (!list_member_int(known, rule->id))
			rules = lappend(rules, rule);
		if (choice && choice->first_only)
			break;
	}
	systable_endscan(scan);
	return rules;
}

/*
 * Rules whose column attnum equals value, or all when attnum is 0, in the
 * current context.  The index is used where the column has one.  choice may be NULL.
 */
static List *
scan_some(Oid catalog, int attnum, Datum value, const RuleChoice *choice)
{
	List	   *rules;
	int64		mask = secret_mask();
	Relation	relation = table_open(catalog, AccessShareLock);
	Oid			index = InvalidOid;
	int			nkeys = attnum == 0 ? 0 : 1;
	ScanKeyData key;

	/*
	 * To hold both locks could deadlock with DROP EXTENSION, so the mask came
	 * first.  But the update that brings it may have ended in between.
	 */
	if (mask == 0)
		mask = secret_mask();
	if (attnum == MLC_RULE_RELATION)
	{
		index = rule_relation_index;
		ScanKeyInit(&key, attnum, BTEqualStrategyNumber, F_OIDEQ, value);
	}
	else if (attnum == MLC_RULE_ID)
	{
		index = rule_id_index;
		ScanKeyInit(&key, attnum, BTEqualStrategyNumber, F_INT4EQ, value);
	}

	if (OidIsValid(index))
		LockRelationOid(index, AccessShareLock);
	rules = add_scanned(NIL, systable_beginscan(relation, index, has_same_file(index), NULL, nkeys, &key), mask, choice);

	/*
	 * pg_repack gives all rows of mlcache.rule a new xmin, which hides them
	 * from the historic snapshots of earlier changes.  So where the table has
	 * got another file since, the rules of the present count as well.  To
	 * hear of changes from before its time does a rule no harm, since its
	 * keys are purged where it begins.
	 */
	if (!has_same_file(catalog))
	{
		Snapshot	present = RegisterSnapshot(GetNonHistoricCatalogSnapshot(catalog));

		key.sk_attno = attnum;	/* an index scan has changed it */
		rules = add_scanned(rules, systable_beginscan(relation, InvalidOid, false, present, nkeys, &key), mask, choice);
		UnregisterSnapshot(present);
	}
	if (OidIsValid(index))
		UnlockRelationOid(index, AccessShareLock);
	table_close(relation, AccessShareLock);
	return rules;
}

static List *
scan(Oid catalog, int attnum, Datum value)
{
	return scan_some(catalog, attnum, value, NULL);
}

bool
mlc_rule_try_lock(void)
{
	Oid			catalog = mlc_rule_relid();
	Oid			relids[] = {catalog, rule_relation_index, mask_relid()};

	for (int i = 0; i < (int) lengthof(relids); i++)
	{
		if (OidIsValid(relids[i]) && !ConditionalLockRelationOid(relids[i], AccessShareLock))
			return false;
	}
	return true;
}

MlcRule *
mlc_rule_read(int32 id)
{
	Oid			catalog = mlc_rule_relid();
	List	   *rules = OidIsValid(catalog) ? scan(catalog, MLC_RULE_ID, Int32GetDatum(id)) : NIL;

	return rules != NIL ? linitial(rules) : NULL;
}

bool
mlc_rule_only_deletes(const MlcRule *rule)
{
	if (mlc_rule_is_source(rule))
		rule = mlc_rule_read(rule->document);
	return rule && rule->template->verbatim;
}

bool
mlc_rule_exists(int32 id)
{
	return mlc_rule_read(id) != NULL;
}

List *
mlc_rule_of_table(Oid relid)
{
	Oid			catalog = mlc_rule_relid();

	return OidIsValid(catalog) ? scan(catalog, MLC_RULE_RELATION, ObjectIdGetDatum(relid)) : NIL;
}

List *
mlc_rule_with_ancestors(Oid relid)
{
	List	   *rules = mlc_rule_of_table(relid);
	ListCell   *lc;

	foreach(lc, get_rel_relispartition(relid) ? get_partition_ancestors(relid) : NIL)
		rules = list_concat(rules, mlc_rule_of_table(lfirst_oid(lc)));
	return rules;
}

bool
mlc_rule_names_column(const MlcRule *rule, const char *name)
{
	bool		used = mlc_rule_key_has_column(rule, name);

	for (int i = 0; i < rule->ncolumns; i++)
		used |= strcmp(rule->columns[i], name) == 0;
	return used;
}

Oid
mlc_rule_owner(void)
{
	return mlc_catalog_owner(mlc_rule_relid());
}

static List *
choose(const RuleChoice *choice)
{
	Oid			catalog = mlc_rule_relid();

	return OidIsValid(catalog) ? scan_some(catalog, 0, (Datum) 0, choice) : NIL;
}

static List *
giving_keys(List *rules)
{
	List	   *giving = NIL;

	foreach_ptr(MlcRule, rule, rules)
	{
		if (rule->tag == NULL && !mlc_rule_is_source(rule))
			giving = lappend(giving, rule);
	}
	return giving;
}

static int
compare_ids(const ListCell *a, const ListCell *b)
{
	return ((MlcRule *) lfirst(a))->id - ((MlcRule *) lfirst(b))->id;
}

void
mlc_rule_sort(List *rules)
{
	list_sort(rules, compare_ids);
}

/* Sorted by id, since commands that lock their views in different orders can deadlock. */
static List *
only_documents(List *rules)
{
	List	   *documents = NIL;

	foreach_ptr(MlcRule, rule, rules)
	{
		if (rule->document == rule->id)
			documents = lappend(documents, rule);
	}
	mlc_rule_sort(documents);
	return documents;
}

List *
mlc_rule_every(void)
{
	RuleChoice	choice = {.orphans = false};

	return choose(&choice);
}

List *
mlc_rule_orphans(void)
{
	RuleChoice	choice = {.orphans = true};

	return choose(&choice);
}

bool
mlc_rule_any(void)
{
	RuleChoice	choice = {.first_only = true};

	return choose(&choice) != NIL;
}

List *
mlc_rule_with_code(void)
{
	RuleChoice	choice = {.has_code = true,.no_documents = true};

	return choose(&choice);
}

List *
mlc_rule_all(void)
{
	return giving_keys(mlc_rule_every());
}

List *
mlc_rule_near(const char *key)
{
	RuleChoice	choice = {.near_key = key};

	return giving_keys(choose(&choice));
}

List *
mlc_rule_documents(void)
{
	RuleChoice	choice = {.loader_prefix = MLC_RULE_DOCUMENT};

	return only_documents(choose(&choice));
}

List *
mlc_rule_orphaned_documents(void)
{
	RuleChoice	choice = {.loader_prefix = MLC_RULE_DOCUMENT,.orphans = true};

	return only_documents(choose(&choice));
}

List *
mlc_rule_recorded(void)
{
	RuleChoice	choice = {.key_prefix = MLC_RULE_RECORDED};
	List	   *sources = NIL;

	foreach_ptr(MlcRule, rule, choose(&choice))
	{
		if (mlc_rule_is_recorded(rule))
			sources = lappend(sources, rule);
	}
	return sources;
}

List *
mlc_rule_sources(int32 document)
{
	RuleChoice	choice = {.loader_prefix = psprintf(MLC_RULE_DOCUMENT "%d", document)};
	List	   *sources = NIL;

	foreach_ptr(MlcRule, rule, choose(&choice))
	{
		if (rule->document == document && mlc_rule_is_source(rule))
			sources = lappend(sources, rule);
	}
	return sources;
}

static void
load(MlcRelationRules *entry, Relation relation)
{
	Oid			catalog = mlc_rule_relid();
	MemoryContext context;
	MemoryContext old;
	List	   *rules = NIL;
	MlcBinding *bindings = NULL;
	int			n = 0;
	ListCell   *lc;

	/* the rule table itself is handled by decode, and has no rules */
	if (!OidIsValid(catalog) || IsCatalogRelation(relation) ||
		RelationGetRelid(relation) == catalog)
	{
		entry->nbindings = 0;
		return;
	}

	context = AllocSetContextCreate(cache_context, "mlcache relation rules",
									ALLOCSET_SMALL_SIZES);
	old = MemoryContextSwitchTo(context);
	rules = scan(catalog, MLC_RULE_RELATION,
				 ObjectIdGetDatum(RelationGetRelid(relation)));
	if (relation->rd_rel->relispartition)
	{
		List	   *ancestors = get_partition_ancestors(RelationGetRelid(relation));

		foreach(lc, ancestors)
			rules = list_concat(rules, scan(catalog, MLC_RULE_RELATION,
											ObjectIdGetDatum(lfirst_oid(lc))));
	}
	if (rules != NIL)
		bindings = palloc(sizeof(MlcBinding) * list_length(rules));
	foreach(lc, rules)
	{
		MlcBinding *binding = &bindings[n++];
		const char *missing;

		if (!mlc_bind_rule(lfirst(lc), relation, binding, &missing))
			binding->broken = true;
	}
	MemoryContextSwitchTo(old);

	entry->nbindings = n;
	if (n == 0)
		MemoryContextDelete(context);
	else
	{
		entry->context = context;
		entry->bindings = bindings;
	}
}

MlcRelationRules *
mlc_rule_lookup(Relation relation)
{
	Oid			relid = RelationGetRelid(relation);
	MlcRelationRules *entry;
	bool		found;

	if (unlikely(by_relation == NULL))
		init();

	entry = hash_search(by_relation, &relid, HASH_ENTER, &found);
	if (!found)
	{
		entry->valid = true;	/* so that pruning spares it */
		entry->context = NULL;
		entry->nbindings = 0;
		entry->bindings = NULL;
		prune();
		entry->valid = false;
	}
	if (unlikely(!entry->valid))
	{
		discard(entry->context);
		entry->context = NULL;
		entry->nbindings = 0;
		entry->bindings = NULL;

		/* an invalidation that comes in while we load must not be lost */
		entry->valid = true;
		PG_TRY();
		{
			load(entry, relation);
		}
		PG_CATCH();
		{
			entry->valid = false;
			PG_RE_THROW();
		}
		PG_END_TRY();
	}
	return entry->nbindings > 0 ? entry : NULL;
}

pg_attribute_hot MlcRelationRules *
mlc_rule_cached(Oid relid)
{
	MlcRelationRules *entry = by_relation ? hash_search(by_relation, &relid, HASH_FIND, NULL) : NULL;

	return entry && entry->valid ? entry : NULL;
}

MlcRule *
mlc_rule_by_id(int32 id)
{
	Oid			catalog = mlc_rule_relid();
	RuleById   *entry;
	bool		found;

	if (!OidIsValid(catalog))
		return NULL;

	entry = hash_search(by_id, &id, HASH_ENTER, &found);
	if (!found)
	{
		entry->valid = false;
		entry->context = NULL;
		entry->rule = NULL;
	}
	if (!entry->valid)
	{
		MemoryContext old;
		List	   *rules;

		if (entry->context)
			MemoryContextReset(entry->context);
		else
			entry->context = AllocSetContextCreate(cache_context,
												   "mlcache rule",
												   ALLOCSET_SMALL_SIZES);
		entry->rule = NULL;
		entry->valid = true;
		old = MemoryContextSwitchTo(entry->context);
		PG_TRY();
		{
			rules = scan(catalog, MLC_RULE_ID, Int32GetDatum(id));
		}
		PG_CATCH();
		{
			entry->valid = false;
			PG_RE_THROW();
		}
		PG_END_TRY();
		if (rules != NIL)
			entry->rule = linitial(rules);
		MemoryContextSwitchTo(old);
	}
	return entry->rule;
}
