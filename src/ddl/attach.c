/*-------------------------------------------------------------------------
 *
 * ddl/attach.c
 *	  From attach() to a stored rule, and from detach() to none.
 *
 * attach() sees to it that the relay has its slot, and holds off writers of the
 * table while it stores the rule, so every later change commits after the rule
 * did and is decoded with it.  The rule's
 * row in WAL makes the relay purge the key space, so a rule starts with
 * nothing cached; the same goes for detach().
 *
 * The checks are in ddl/check.c, and DDL is in ddl/table_ddl.c.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/table.h"
#include "access/xact.h"
#include "base/catalog.h"
#include "base/compat.h"
#include "base/deadline.h"
#include "base/extras.h"
#include "base/fault.h"
#include "base/guc.h"
#include "base/list.h"
#include "catalog/indexing.h"
#include "catalog/namespace.h"
#include "catalog/pg_class.h"
#include "commit/xact.h"
#include "ddl/attach.h"
#include "ddl/capacity.h"
#include "ddl/carrier.h"
#include "ddl/depend.h"
#include "ddl/firing.h"
#include "ddl/formats.h"
#include "ddl/holder.h"
#include "ddl/locks.h"
#include "ddl/long_values.h"
#include "ddl/open_writers.h"
#include "ddl/purge.h"
#include "ddl/ready.h"
#include "delivery/decode/consumers.h"
#include "document/loader.h"
#include "funcapi.h"
#include "http/listing.h"
#include "redis/lineage.h"
#include "miscadmin.h"
#include "model/keytype.h"
#include "redis/server.h"
#include "rule/detached.h"
#include "rule/ended.h"
#include "rule/kept.h"
#include "rule/match.h"
#include "rule/objects.h"
#include "rule/rule.h"
#include "rule/spi.h"
#include "rule/subscription.h"
#include "rule/succession.h"
#include "rule/template.h"
#include "storage/lmgr.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/inval.h"
#include "utils/lsyscache.h"
#include "utils/snapmgr.h"
#include "utils/timestamp.h"

#define SLOT_TIMEOUT 3000		/* ms that attach() waits for the slot */

/* Bytes of a rule's row; past toast_tuple_target it would be moved out of line. */
#define RULE_SIZE_MAX 8000

/* ---- the catalog ---- */

static Datum
names_datum(int n, char **names, bool *isnull)
{
	Datum	   *elems = palloc(sizeof(Datum) * Max(n, 1));

	*isnull = n == 0;
	if (n == 0)
		return (Datum) 0;
	for (int i = 0; i < n; i++)
	{
		Name		name = palloc0(sizeof(NameData));

		namestrcpy(name, names[i]);
		elems[i] = NameGetDatum(name);
	}
	return PointerGetDatum(construct_array(elems, n, NAMEOID, NAMEDATALEN,
										   false, TYPALIGN_CHAR));
}

static Datum
text_datum(const char *text, bool *isnull)
{
	*isnull = text == NULL;
	return text ? CStringGetTextDatum(text) : (Datum) 0;
}

/* nextval() would change the session's lastval().  A restore may have brought higher ids. */
int32
mlc_attach_new_id(void)
{
	Oid			sequence = get_relname_relid("rule_id_seq", get_namespace_oid("mlcache", false));
	char	  **row;

	LockRelationOid(mlc_rule_relid(), AccessShareLock);
	LockDatabaseObject(RelationRelationId, sequence, 0, ExclusiveLock);
	row = linitial(mlc_spi_run("SELECT setval('mlcache.rule_id_seq', greatest(last_value + is_called::int,"
							   " (SELECT max(id) + 1 FROM mlcache.rule))) FROM mlcache.rule_id_seq"));
	UnlockDatabaseObject(RelationRelationId, sequence, 0, ExclusiveLock);
	return pg_strtoint32(row[0]);
}

static int64
random_secret(void)
{
	int64		secret;

	if (!pg_strong_random(&secret, sizeof(secret)))
		ereport(ERROR,
				(errcode(ERRCODE_INTERNAL_ERROR),
				 errmsg("could not generate a random number")));
	return secret;
}

/*
 * A row of mlcache.rule as one of the view mlcache.rules, which has fewer
 * columns, and intervals for ms.
 */
static Datum
as_seen(HeapTuple tuple, TupleDesc catalog, TupleDesc view)
{
	Datum	   *values = palloc(sizeof(Datum) * view->natts);
	bool	   *nulls = palloc(sizeof(bool) * view->natts);

	for (int i = 0; i < view->natts; i++)
	{
		int			n = 0;

		while (strcmp(NameStr(TupleDescAttr(catalog, n)->attname),
					  NameStr(TupleDescAttr(view, i)->attname)) != 0)
			if (++n == catalog->natts)
				elog(ERROR, "mlcache.rule has no column \"%s\"",
					 NameStr(TupleDescAttr(view, i)->attname));
		values[i] = heap_getattr(tuple, n + 1, catalog, &nulls[i]);
		if (TupleDescAttr(view, i)->atttypid == INTERVALOID && !nulls[i])
		{
			Interval   *interval = palloc0(sizeof(Interval));

			interval->time = DatumGetInt64(values[i]) * 1000;
			values[i] = IntervalPGetDatum(interval);
		}
	}
	return HeapTupleGetDatum(heap_form_tuple(view, values, nulls));
}

/* A new rule may find holders that a partial restore has left. */
static void
bind_texts(const MlcAttach *attach, const MlcRule *rule)
{
	for (int kind = MLC_BOUND_LOADER; kind <= MLC_BOUND_FILTER; kind++)
	{
		if (mlc_check_keeps_text(attach, kind))
			continue;
		mlc_holder_drop(rule, kind);
		if (mlc_bound_text(rule, kind))
			mlc_holder_bind(rule, kind);
	}
	mlc_server_check_rule(rule);
}

/* Copies of the rows of a table's rules. */
static List *
stored_rows(Oid relid)
{
	return mlc_catalog_rows(mlc_catalog_begin(mlc_rule_relid(), InvalidOid, NULL, MLC_RULE_RELATION, relid));
}

static HeapTuple
stored_row(Relation catalog, const MlcRule *rule)
{
	foreach_ptr(HeapTupleData, row, stored_rows(rule->relid))
	{
		if (mlc_rule_from_tuple(row, RelationGetDescr(catalog))->id == rule->id)
			return row;
	}
	elog(ERROR, "could not find cache rule %d", rule->id);
}

/* Also sets *row to the rule as a row of the view, unless that is NULL. */
static MlcRule *
store(const MlcAttach *attach, MlcCapture capture, TupleDesc view, Datum *row)
{
	Relation	catalog = table_open(mlc_rule_relid(), RowExclusiveLock);
	Datum		values[MLC_RULE_NATTS];
	bool		nulls[MLC_RULE_NATTS] = {false};
	HeapTuple	former = attach->former ? stored_row(catalog, attach->former) : NULL;
	int32		id;
	HeapTuple	tuple;
	MlcRule    *rule;

	if (RelationGetNumberOfAttributes(catalog) != MLC_RULE_NATTS)
		elog(ERROR, "mlcache.rule has %d columns, expected %d",
			 RelationGetNumberOfAttributes(catalog), MLC_RULE_NATTS);

	if (former)
		id = attach->former->id;
	else
		id = attach->kept ? attach->kept->id : mlc_attach_new_id();
#define SET(attnum, value) values[(attnum) - 1] = (value)
#define NULLS(attnum) &nulls[(attnum) - 1]
	SET(MLC_RULE_ID, Int32GetDatum(id));
	SET(MLC_RULE_RELATION, ObjectIdGetDatum(attach->relid));
	SET(MLC_RULE_KEY, text_datum(attach->key, NULLS(MLC_RULE_KEY)));
	SET(MLC_RULE_ACTION, CStringGetTextDatum(attach->action));
	SET(MLC_RULE_CONSISTENCY, CStringGetTextDatum(attach->consistency));
	SET(MLC_RULE_CAPTURE, CStringGetTextDatum(mlc_check_capture_name(capture)));
	SET(MLC_RULE_TTL, Int64GetDatum(attach->ttl));
	*NULLS(MLC_RULE_TTL) = attach->ttl == 0;
	SET(MLC_RULE_NEGATIVE_TTL, Int64GetDatum(attach->negative_ttl));
	*NULLS(MLC_RULE_NEGATIVE_TTL) = attach->negative_ttl == 0;
	SET(MLC_RULE_COLUMNS, names_datum(attach->ncolumns, attach->columns,
									  NULLS(MLC_RULE_COLUMNS)));
	SET(MLC_RULE_LOADER, text_datum(attach->loader, NULLS(MLC_RULE_LOADER)));
	SET(MLC_RULE_FILTER, text_datum(attach->filter, NULLS(MLC_RULE_FILTER)));
	SET(MLC_RULE_ON_UNREACHABLE, CStringGetTextDatum(attach->on_unreachable));
	SET(MLC_RULE_SERVERS, names_datum(attach->nservers, attach->servers,
									  NULLS(MLC_RULE_SERVERS)));
	SET(MLC_RULE_SECRET, former ? heap_getattr(former, MLC_RULE_SECRET, RelationGetDescr(catalog), NULLS(MLC_RULE_SECRET)) :
		Int64GetDatum(attach->kept ? attach->kept->secret : random_secret()));
	SET(MLC_RULE_STALE, Int64GetDatum(attach->stale));
	*NULLS(MLC_RULE_STALE) = attach->stale == 0;
	SET(MLC_RULE_TAG, text_datum(attach->tag, NULLS(MLC_RULE_TAG)));
#undef SET
#undef NULLS

	tuple = heap_form_tuple(RelationGetDescr(catalog), values, nulls);
	if (tuple->t_len > RULE_SIZE_MAX)
		ereport(ERROR,
				(errcode(ERRCODE_PROGRAM_LIMIT_EXCEEDED),
				 errmsg("cache rule is too large"),
				 errdetail("Its definition takes %u bytes, and the limit is %d.",
						   tuple->t_len, RULE_SIZE_MAX),
				 errhint("Move the loader's SQL into a function, or list fewer columns.")));
	mlc_consumers_announce(catalog);
	if (former)
		CatalogTupleUpdate(catalog, &former->t_self, tuple);
	else
		CatalogTupleInsert(catalog, tuple);
	rule = mlc_rule_from_tuple(tuple, RelationGetDescr(catalog));
	bind_texts(attach, rule);
	mlc_carrier_note(id);
	mlc_succession_rule_stored(rule);
	if (former == NULL)
		mlc_listing_attach(rule);
	if (view)
		*row = as_seen(tuple, RelationGetDescr(catalog), view);
	table_close(catalog, NoLock);
	return rule;
}

/* Has this transaction written the row, in this command or a later one? */
static bool
is_written_since(HeapTupleHeader row, CommandId command)
{
	return TransactionIdIsCurrentTransactionId(HeapTupleHeaderGetXmin(row)) && HeapTupleHeaderGetCmin(row) >= command;
}

static bool
is_removed_since(HeapTupleHeader row, CommandId command)
{
	if ((row->t_infomask & HEAP_XMAX_INVALID) || HEAP_XMAX_IS_LOCKED_ONLY(row->t_infomask))
		return false;
	return TransactionIdIsCurrentTransactionId(HeapTupleHeaderGetUpdateXid(row)) && HeapTupleHeaderGetCmax(row) >= command;
}

/* The old and new versions of the rules that the running statement has changed.  Those that it has inserted are marked as new. */
static List *
rules_of_statement(void)
{
	CommandId	command = ActiveSnapshotSet() ? GetActiveSnapshot()->curcid : FirstCommandId;
	SysScanDesc scan = mlc_catalog_begin(mlc_rule_relid(), InvalidOid, SnapshotAny, 0, InvalidOid);
	List	   *rules = NIL;
	HeapTuple	tuple;

	while (HeapTupleIsValid(tuple = systable_getnext(scan)))
	{
		bool		is_removed = is_removed_since(tuple->t_data, command);
		MlcRule    *rule;

		if (!is_removed && !is_written_since(tuple->t_data, command))
			continue;
		rule = mlc_rule_from_tuple(tuple, RelationGetDescr(scan->heap_rel));
		rule->is_gone = is_removed;
		rule->is_new = !is_removed && !(tuple->t_data->t_infomask & HEAP_UPDATED);
		if (rule->id != MLC_RULE_FREE && get_rel_name(rule->relid))
			rules = lappend(rules, rule);
	}
	mlc_catalog_end(scan);
	return rules;
}

/* No transaction may write across the commit of a new rule, but for a stopgap. */
static void
exclude_writers(const MlcRule *rule)
{
	char		kind = get_rel_relkind(rule->relid);

	if (kind != RELKIND_RELATION && kind != RELKIND_PARTITIONED_TABLE)
		return;
	if (mlc_rule_is_source(rule) && strcmp(rule->key, "#") == 0 && mlc_spi_is_unfollowed(rule->document))
		return;
	mlc_open_writers_exclude(rule);
}

static void
follow_written_rule(const MlcRule *rule)
{
	if (rule->is_new)
		exclude_writers(rule);
	if (rule->is_new && rule->template->verbatim && !rule->document)
		mlc_ended_record(rule);
	mlc_ddl_invalidate(rule->relid);
	if (rule->document == rule->id)
	{
		foreach_ptr(MlcRule, source, mlc_rule_sources(rule->id))
			mlc_ddl_invalidate(source->relid);
	}
	if (mlc_shared == NULL && !rule->is_gone)
		mlc_holder_adopt_all(rule);
	mlc_carrier_note(rule->document ? rule->document : rule->id);
}

void
mlc_attach_restored(bool inserted)
{
	List	   *rules;

	if (!OidIsValid(mlc_rule_relid()))
		return;
	mlc_objects_require();
	rules = rules_of_statement();
	CommandCounterIncrement();
	foreach_ptr(MlcRule, rule, rules)
		follow_written_rule(rule);
	CacheInvalidateRelcacheByRelid(mlc_rule_relid());
	if (inserted)
		mlc_lineage_restored(false);
	(void) mlc_holder_bind_missing(DEBUG1, false);
	if (mlc_shared == NULL)
		mlc_carrier_adopt(InvalidOid);

	/* without the library the launcher will look at its start */
	if (mlc_shared == NULL)
		return;
	(void) mlc_segment_relay(MyDatabaseId, true);
	mlc_xact_wake_at_commit();
}

/* ---- attach and detach ---- */

/* Before the table is locked, which others must not do, and after, since it may be gone by then. */
static void
require_owner(Oid relid)
{
	mlc_catalog_require_relation(relid);
	if (!mlc_is_table_owner(relid, GetUserId()))
		aclcheck_error(ACLCHECK_NOT_OWNER, OBJECT_TABLE, get_rel_name(relid));
}

/* What has held the slot up for one attach() would do so for each of the next. */
static bool
wait_once(MlcRelayShared *relay, int timeout)
{
	LWLockAcquire(mlc_shared->lock, LW_SHARED);
	if (relay->awaited)
		timeout = 0;
	LWLockRelease(mlc_shared->lock);
	if (!mlc_capacity_has_slot(MyDatabaseId))
		timeout = 0;
	if (mlc_segment_await_slot(relay, timeout))
		return true;
	LWLockAcquire(mlc_shared->lock, LW_EXCLUSIVE);
	relay->awaited |= timeout > 0 && !relay->ready;
	LWLockRelease(mlc_shared->lock);
	return false;
}

/*
 * The relay's slot comes before the rule: then nothing that changes once the
 * table is attached is missed.  The slot waits for the transactions that write
 * when it is made, so this comes before we are one of them, and before we hold
 * a lock that one of them might wait for.  Locks taken earlier in the
 * transaction are why it does not wait for ever.
 */
bool
mlc_attach_make_slot(void)
{
	MlcRelayShared *relay;
	bool		writes = TransactionIdIsValid(GetTopTransactionIdIfAny());

	if (!mlc_relay_enabled || MLC_FAULT_SKIP("attach-slot"))
		return true;
	relay = mlc_segment_relay(MyDatabaseId, true);
	mlc_xact_hold_relay(relay);
	return wait_once(relay, writes ? 0 : mlc_deadline_timeout("attach-slot", SLOT_TIMEOUT));
}

void
mlc_attach_await_slot(const MlcAttach *attach)
{
	bool		writes = TransactionIdIsValid(GetTopTransactionIdIfAny());

	mlc_ready_prerequisites();

	/* who may not attach is told so later, and starts nothing */
	if (!mlc_is_table_owner(attach->relid, GetUserId()) || mlc_attach_make_slot() ||
		strcmp(attach->action, "replicate") != 0)
		return;
	ereport(NOTICE,
			(errmsg("rows will not be replicated until the replication slot exists"),
			 writes ?
			 errdetail("PostgreSQL can create the slot only after this transaction has ended, because it has already written.") :
			 errdetail("PostgreSQL can create the slot only after older transactions have ended."),
			 errhint("To wait for the slot, commit and then run: SELECT mlcache.wait_applied();")));
}

bool
mlc_attach_replaces(const MlcAttach *attach, const MlcRule *rule)
{
	MlcKeyError error;
	MlcTemplate *template;

	if (attach->key == NULL || rule->tag)
		return attach->tag && rule->tag && strcmp(attach->tag, rule->tag) == 0;

	/* Rules that only delete are each right beside the others. */
	if (mlc_template_is_verbatim(attach->action) && rule->template->verbatim)
		return OidIsValid(attach->relid) && strcmp(attach->key, rule->key) == 0;
	template = mlc_key_parse_any(attach->key, &error);
	return template && mlc_keytype_same_literals(template, rule->template);
}

void
mlc_attach_remove_followers(const MlcAttach *attach)
{
	Bitmapset  *followers = mlc_kept_followers();

	for (int id = -1; (id = bms_next_member(followers, id)) >= 0;)
	{
		MlcRule    *rule = mlc_rule_read(id);

		if (rule == NULL || (OidIsValid(attach->relid) && rule->relid != attach->relid))
			continue;
		if (!mlc_is_table_owner(rule->relid, GetUserId()) || !mlc_attach_replaces(attach, rule))
			continue;
		ereport(NOTICE, (errmsg("replacing cache rule '%s', which had followed the name of \"%s\"", rule->key, get_rel_name(rule->relid))));
		mlc_attach_remove_rule(rule);
		mlc_ended_detached(list_make1(rule));
	}
}

/* The follower or kept definition that a new rule replaces, if that has loaded the keys.  It passes on its id, and so its place. */
static const MlcRule *
find_predecessor(const MlcAttach *attach)
{
	Bitmapset  *ids = mlc_kept_followers();

	foreach_ptr(MlcNamesake, namesake, mlc_kept_namesakes(false))
	{
		if (namesake->waits && namesake->relid == attach->relid)
			ids = bms_add_member(ids, namesake->rule);
	}
	for (int id = -1; (id = bms_next_member(ids, id)) >= 0;)
	{
		uint32		confirmed;
		MlcRule    *rule = mlc_rule_exists(id) ? mlc_rule_read(id) : mlc_kept_read(id, &confirmed);
		List	   *sharers;

		if (rule == NULL || rule->tag || rule->template->verbatim || (OidIsValid(rule->relid) && rule->relid != attach->relid))
			continue;
		sharers = mlc_match_sharers(rule->key, rule->template);
		if (mlc_attach_replaces(attach, rule) && (sharers == NIL || ((MlcRule *) linitial(sharers))->id >= id))
			return rule;
	}
	return NULL;
}

typedef struct AttachCall
{
	const MlcAttach *attach;
	TupleDesc	view;
	Datum		row;			/* the result */
} AttachCall;

static void
attach_rule(void *arg)
{
	AttachCall *call = arg;
	MlcAttach	arguments = *call->attach;
	MlcAttach  *attach = &arguments;
	Relation	relation;
	MlcCapture	capture;
	MlcRule    *rule;

	mlc_firing_lock_writers(attach->relid);
	require_owner(attach->relid);
	relation = table_open(attach->relid, NoLock);

	/* one at a time, so that each sees the rules that are there */
	mlc_locks_need_one(mlc_rule_relid(), ShareUpdateExclusiveLock);
	if (attach->former == NULL && attach->kept == NULL)
	{
		attach->kept = find_predecessor(attach);
		mlc_attach_remove_followers(attach);
	}
	capture = mlc_check_attach(attach, relation);
	if (attach->former && attach->loader && mlc_extras_rule_merges(attach->former->id))
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("a rule with the option \"merge\" cannot have a loader")));

	rule = store(attach, capture, call->view, &call->row);
	CommandCounterIncrement();
	if (mlc_check_has_new_loader(attach))
		mlc_formats_check_zone(rule);
	if (attach->merge)
		mlc_extras_attach_merge(rule, attach->merge);
	if (capture == MLC_CAPTURE_TRIGGER)
		(void) mlc_firing_mend(attach->relid, MLC_FIRING_ALL);
	else if (attach->former && attach->former->capture == MLC_CAPTURE_TRIGGER)
		mlc_firing_fit(attach->relid);
	if (attach->former || attach->kept)
	{
		mlc_bound_close_gate(rule);
		mlc_ddl_purge(mlc_rule_read(rule->id));
	}
	mlc_ddl_invalidate(attach->relid);

	/*
	 * A filter has spared events by what the former loader of its keys read
	 * (commit/filter.c).
	 */
	if (rule->loader)
	{
		foreach_ptr(MlcRule, other, mlc_rule_near(rule->key))
		{
			if (other->filter && mlc_keytype_overlap(other->template, rule->template))
				mlc_open_writers_note(other);
		}
	}

	/* The rest of the calling statement is to know the rule. */
	CommandCounterIncrement();
	if (attach->former == NULL || attach->former->action != rule->action)
		mlc_long_values_notify(rule, relation);
	table_close(relation, NoLock);

	(void) mlc_segment_relay(MyDatabaseId, true);
	mlc_xact_wake_at_commit();
	mlc_capacity_warn();
	mlc_depend_warn_of_shared_names(rule);
	(void) mlc_loader_warn(mlc_rule_read(rule->id));
	if (rule->consistency == MLC_STRONG)
		mlc_subscription_warn_strong(attach->relid);
}

Datum
mlc_attach_rule(const MlcAttach *attach, TupleDesc view)
{
	AttachCall	call = {.attach = attach,.view = view};

	mlc_segment_require();
	if (attach->former == NULL)
		mlc_attach_await_slot(attach);
	require_owner(attach->relid);
	if (attach->former == NULL && attach->kept == NULL)
		mlc_check_servers(attach);
	mlc_locks_run(attach_rule, &call);
	return call.row;
}

/* Is it the one with this key, or this tag?  Without either any will do. */
static bool
is_named(const MlcRule *rule, const char *key, const char *tag)
{
	if (rule->document)
		return false;
	if (key)
		return rule->tag == NULL && strcmp(rule->key, key) == 0;
	return tag == NULL || (rule->tag && strcmp(rule->tag, tag) == 0);
}

static const char *
action_name(const MlcRule *rule)
{
	return rule->template->verbatim ? "delete" : mlc_event_op_name(rule->action);
}

MlcAttach
mlc_attach_describe(const MlcRule *rule)
{
	return (MlcAttach)
	{
		.former = rule,
			.relid = rule->relid,
			.key = rule->tag ? NULL : rule->key,
			.tag = rule->tag,
			.consistency = rule->consistency == MLC_STRONG ? "strong" : rule->consistency == MLC_WEAK ? "weak" : "eventual",
			.action = action_name(rule),
			.ttl = rule->ttl,
			.negative_ttl = rule->negative_ttl,
			.stale = rule->stale,
			.ncolumns = rule->ncolumns,
			.columns = rule->columns,
			.loader = rule->loader,
			.filter = rule->filter,
			.capture = rule->capture == MLC_CAPTURE_TRIGGER ? "trigger" : NULL,
			.on_unreachable = rule->degrade ? "degrade" : "error",
			.nservers = rule->nservers,
			.servers = rule->servers,
	};
}

MlcRule *
mlc_attach_find_rule(Oid relid, const char *key, const char *tag, bool locks)
{
	List	   *named = NIL;

	require_owner(relid);
	if (locks)
		mlc_firing_lock_writers(relid);
	foreach_ptr(MlcRule, rule, mlc_rule_of_table(relid))
	{
		if (is_named(rule, key, tag))
			named = lappend(named, rule);
	}
	if (list_length(named) != 1)
		ereport(ERROR,
				(errcode(named == NIL ? ERRCODE_UNDEFINED_OBJECT : ERRCODE_AMBIGUOUS_PARAMETER),
				 named == NIL ? errmsg("table \"%s\" has no such cache rule", get_rel_name(relid)) :
				 errmsg("table \"%s\" has several cache rules", get_rel_name(relid)),
				 errhint("Pass the key or tag of one of the table's rules. The view mlcache.rules lists them.")));
	return linitial(named);
}

/* The table's merge rules, if they belong to a rule that is named. */
static struct MlcMergeTable *
named_merges(Oid relid, const char *key, const char *tag)
{
	struct MlcMergeTable *merges = mlc_extras_merges_of(relid);
	const MlcRule *rule = merges ? mlc_extras_merges_rule(merges) : NULL;

	return rule && rule->relid == relid && is_named(rule, key, tag) ? merges : NULL;
}

/* The table is locked against writers. */
static int
delete_rules(Oid relid, const char *key, const char *tag)
{
	Relation	catalog = table_open(mlc_rule_relid(), RowExclusiveLock);
	int			removed = 0;
	bool		needs_trigger = false;

	foreach_ptr(HeapTupleData, tuple, stored_rows(relid))
	{
		MlcRule    *rule = mlc_rule_from_tuple(tuple, RelationGetDescr(catalog));

		if (is_named(rule, key, tag))
		{
			mlc_listing_detach(rule);
			mlc_ended_removed(rule);
			mlc_kept_set_follower(rule->id, false);
			mlc_detached_add(rule);
			mlc_consumers_announce(catalog);
			CatalogTupleDelete(catalog, &tuple->t_self);
			mlc_holder_drop(rule, MLC_BOUND_LOADER);
			mlc_holder_drop(rule, MLC_BOUND_FILTER);
			mlc_carrier_drop(rule);
			removed++;
		}
		else if (rule->capture == MLC_CAPTURE_TRIGGER)
			needs_trigger = true;
	}
	table_close(catalog, NoLock);

	if (removed > 0)
	{
		CommandCounterIncrement();
		if (!needs_trigger)
			mlc_firing_fit(relid);
		mlc_ddl_invalidate(relid);
		mlc_xact_wake_at_commit();
	}
	return removed;
}

typedef struct DetachCall
{
	Oid			relid;
	const char *key;
	const char *tag;
	int			removed;		/* the result */
} DetachCall;

static void
detach_rules(void *arg)
{
	DetachCall *call = arg;

	mlc_locks_need_one(call->relid, ShareRowExclusiveLock);
	call->removed = delete_rules(call->relid, call->key, call->tag);
}

static void
flush_and_detach(void *arg)
{
	DetachCall *call = arg;
	struct MlcMergeTable *merges;

	mlc_locks_need_one(call->relid, ShareRowExclusiveLock);
	require_owner(call->relid);
	merges = named_merges(call->relid, call->key, call->tag);
	if (merges)
	{
		/*
		 * Its triggers go, and the flush is too much work to repeat for their
		 * locks.
		 */
		mlc_locks_need(mlc_locks_add_tree(NIL, call->relid, AccessExclusiveLock));
		mlc_extras_merges_flush(merges);
	}
	detach_rules(call);
	CommandCounterIncrement();
	if (merges)
		mlc_extras_merges_forget(merges);
}

int
mlc_attach_remove(Oid relid, const char *key, const char *tag)
{
	DetachCall	call = {.relid = relid,.key = key,.tag = tag};
	struct MlcMergeTable *merges;

	mlc_segment_require();
	require_owner(relid);

	/* What a Redis out of reach sends later is kept in mlcache.rejected. */
	merges = named_merges(relid, key, tag);
	if (merges)
		mlc_extras_merges_close(merges);
	mlc_locks_run(flush_and_detach, &call);
	return call.removed;
}

void
mlc_attach_remove_rule(const MlcRule *rule)
{
	DetachCall	call = {.relid = rule->relid,.key = rule->tag ? NULL : rule->key,.tag = rule->tag};

	mlc_locks_run(detach_rules, &call);
}

void
mlc_attach_table_gone(Oid relid)
{
	Relation	catalog = table_open(mlc_rule_relid(), RowExclusiveLock);

	foreach_ptr(HeapTupleData, tuple, stored_rows(relid))
	{
		MlcRule    *rule = mlc_rule_from_tuple(tuple, RelationGetDescr(catalog));

		mlc_ended_table(rule);
		mlc_kept_set_follower(rule->id, false);
		mlc_detached_add(rule);
		mlc_consumers_announce(catalog);
		CatalogTupleDelete(catalog, &tuple->t_self);
		CacheInvalidateRelcache(catalog);
		mlc_xact_wake_at_commit();

		/* Decoding must still see the table's columns, for their types. */
		CommandCounterIncrement();
	}
	table_close(catalog, NoLock);
}
