/*-------------------------------------------------------------------------
 *
 * lock/guards.c
 *	  Which checked tokens the rows under fence_guard() still need.
 *
 * A row may keep a token of any age, and an expired holder's write to it looks like a plain
 * update.  So a checked token is needed for as long as a row of a conflicting name has an
 * older one.  Usually the holder has written its token to the row, or the row is gone.
 *
 * Rows are looked up by the first column of the template, which must be an indexed integer
 * or uuid and end a part of the path.  A text could have colons of its own.  The index is read
 * without the planner, which would run users' functions as the keeper.
 *
 * Locks: AccessShareLock on guarded tables and their indexes, where that is free.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/table.h"
#include "base/list.h"
#include "catalog/pg_trigger.h"
#include "catalog/pg_type.h"
#include "executor/tuptable.h"
#include "lock/guards.h"
#include "rule/spi.h"
#include "storage/lmgr.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"
#include "utils/snapmgr.h"
#include "utils/typcache.h"

#define MAX_GUARDS 100			/* that are searched; each takes two locks */
#define MAX_ROWS 100			/* that are looked at for one name */
#define UUID_SHAPE "xxxxxxxx-xxxx-xxxx-xxxx-xxxxxxxxxxxx:"

typedef struct FenceGuard
{
	char	   *prefix;			/* of the template, up to its first brace */
	Oid			relid;
	Oid			index;
	AttrNumber	column;			/* the first in the template */
	Oid			type;			/* of that column */
	AttrNumber	token;
} FenceGuard;

const MlcGuardCheck *mlc_guards_checking = NULL;

/* No lock has such a name. */
static char *
label_of(Oid relid, const char *template, const char *token_column)
{
	return psprintf("{%u %s}%s", relid, token_column, template);
}

/* A B-tree of all rows that begins with the column, or InvalidOid. */
static Oid
lock_index(const FenceGuard *guard)
{
	List	   *rows = mlc_spi_run(psprintf("SELECT indexrelid FROM pg_index JOIN pg_opclass c ON c.oid = indclass[0]"
											" WHERE indrelid = '%u' AND indkey[0] = %d AND opcfamily = '%u' AND indpred IS NULL AND indisvalid",
											guard->relid, guard->column,
											lookup_type_cache(guard->type, TYPECACHE_BTREE_OPFAMILY)->btree_opf));
	Oid			index = rows ? atooid(*(char **) linitial(rows)) : InvalidOid;

	return OidIsValid(index) && ConditionalLockRelationOid(index, AccessShareLock) ? index : InvalidOid;
}

/* Fills in how rows are found.  rest is what follows the prefix. */
static bool
is_searchable(FenceGuard *guard, const char *rest, const char *token_column)
{
	const char *end = strchr(rest, '}');

	if (end == NULL || end[1] != ':' || !ConditionalLockRelationOid(guard->relid, AccessShareLock) ||
		get_rel_relkind(guard->relid) != RELKIND_RELATION || get_rel_persistence(guard->relid) == RELPERSISTENCE_TEMP)
		return false;
	guard->column = get_attnum(guard->relid, pnstrdup(rest + 1, end - rest - 1));
	guard->type = get_atttype(guard->relid, guard->column);
	guard->token = get_attnum(guard->relid, token_column);
	if (get_atttype(guard->relid, guard->token) != INT8OID ||
		(guard->type != INT4OID && guard->type != INT8OID && guard->type != UUIDOID))
		return false;
	guard->index = lock_index(guard);
	return OidIsValid(guard->index);
}

List *
mlc_guards_find(List **pinned)
{
	List	   *guards = NIL;
	int			tried = 0;
	ListCell   *lc;

	/*
	 * An update that a guard does not see could give a row an old token.  An
	 * AFTER trigger sees a move between partitions as an insert.
	 */
	foreach(lc, mlc_spi_run(psprintf("SELECT tgrelid, convert_from(substr(tgargs, 1, nul - 1), getdatabaseencoding()),"
									 " convert_from(substr(tgargs, nul + 1, length(tgargs) - nul - 1), getdatabaseencoding()),"
									 " bool_or(tgtype & %d <> 0 AND tgattr = '' AND tgqual IS NULL AND tgenabled IN ('O', 'A')"
									 "  AND (tgtype & %d <> 0 OR NOT relispartition))"
									 " FROM pg_trigger JOIN pg_class c ON c.oid = tgrelid, position(decode('00', 'hex') IN tgargs) nul"
									 " WHERE tgfoid = 'mlcache.fence_guard'::regproc AND tgnargs = 2 AND relkind <> 'p'"
									 " GROUP BY 1, 2, 3 ORDER BY 1", TRIGGER_TYPE_UPDATE, TRIGGER_TYPE_BEFORE)))
	{
		char	  **row = lfirst(lc);
		char	   *path = psprintf("%s:", row[1]);
		bool		sees_updates = row[3][0] == 't';
		FenceGuard *guard = palloc0(sizeof(FenceGuard));

		guard->relid = atooid(row[0]);
		guard->prefix = pnstrdup(path, strcspn(path, "{"));
		*pinned = lappend(*pinned, label_of(guard->relid, row[1], row[2]));
		if (sees_updates && tried++ < MAX_GUARDS && is_searchable(guard, path + strlen(guard->prefix), row[2]))
			guards = lappend(guards, guard);
		else
			*pinned = lappend(*pinned, guard->prefix);
	}
	return guards;
}

/* Reads the text up to its first colon.  False: no value is written so. */
static bool
parse_value(const char *part, Oid type, Datum *value)
{
	if (type != UUIDOID)
	{
		char	   *end;
		int64		number = strtoi64(part, &end, 10);

		*value = type == INT8OID ? Int64GetDatum(number) : Int32GetDatum((int32) number);
		return *end == ':';
	}
	for (size_t i = 0; i < strlen(UUID_SHAPE); i++)
		if (UUID_SHAPE[i] == 'x' ? !isxdigit((unsigned char) part[i]) : part[i] != UUID_SHAPE[i])
			return false;
	*value = DirectFunctionCall1(uuid_in, CStringGetDatum(pnstrdup(part, strcspn(part, ":"))));
	return true;
}

/*
 * Has a row of this value a token in the range?  If there are too many rows, the answer is "unknown".
 * The check of a token has waited for those of older ones, so a new snapshot has their rows.
 */
static bool
has_token(const FenceGuard *guard, Datum value, int64 least, int64 most, bool unknown)
{
	Relation	table = table_open(guard->relid, NoLock);
	Snapshot	snapshot = RegisterSnapshot(GetLatestSnapshot());
	ScanKeyData key;
	SysScanDesc scan;
	bool		found = false;

	ScanKeyInit(&key, guard->column, BTEqualStrategyNumber, get_opcode(lookup_type_cache(guard->type, TYPECACHE_EQ_OPR)->eq_opr), value);
	scan = systable_beginscan(table, guard->index, true, snapshot, 1, &key);
	for (int rows = 0; !found && rows <= MAX_ROWS && HeapTupleIsValid(systable_getnext(scan)); rows++)
	{
		bool		isnull;
		Datum		carried = slot_getattr(scan->slot, guard->token, &isnull);

		found = rows == MAX_ROWS ? unknown : !isnull && DatumGetInt64(carried) >= least && DatumGetInt64(carried) <= most;
	}
	systable_endscan(scan);
	UnregisterSnapshot(snapshot);
	table_close(table, NoLock);
	return found;
}

bool
mlc_guards_need(List *guards, const char *name, int64 token)
{
	char	   *path = psprintf("%s:", name);

	foreach_ptr(FenceGuard, guard, guards)
	{
		size_t		len = Min(strlen(path), strlen(guard->prefix));
		Datum		value;

		if (strncmp(path, guard->prefix, len) != 0)
			continue;

		/* It is a path above all rows, or the name of those with NULL. */
		if (path[len] == '\0' || path[len] == ':')
			return true;
		if (parse_value(path + len, guard->type, &value) && has_token(guard, value, PG_INT64_MIN, token - 1, true))
			return true;
	}
	return false;
}

/* An upsert fires the guard as an insert, beside the row that it will update. */
static bool
is_in_table(const MlcGuardCheck *check, const char *name, int64 token)
{
	FenceGuard	guard = {.relid = check->relid};
	size_t		len = strcspn(check->template, "{");
	Datum		value;

	return strncmp(name, check->template, len) == 0 && is_searchable(&guard, psprintf("%s:", check->template + len), check->token_column) &&
		parse_value(psprintf("%s:", name + len), guard.type, &value) && has_token(&guard, value, token, token, false);
}

char *
mlc_guards_carrier(const char *name, int64 token)
{
	const MlcGuardCheck *check = mlc_guards_checking;

	if (check == NULL || !(check->is_carried || (check->is_unwritten && is_in_table(check, name, token))))
		return NULL;
	return label_of(check->relid, check->template, check->token_column);
}
