/*-------------------------------------------------------------------------
 *
 * writeback/site/patch.c
 *	  Puts back a write that has lost, or tries a rejected change again.
 *
 * A patch is a JSON object.  Each of its members maps names of columns to text:
 *
 * 	key		finds the row
 * 	delete	is there if the row is to go
 * 	revive	makes the row if it is missing
 * 	set		assigns
 * 	was		leaves an assignment out if the column has been written since
 * 	add		adds
 * 	merge	merges an operand of greatest, least or union
 *
 * An empty name in one of them says that a value could not be kept.
 *
 * The patch of a rejected change has one member, with the row's key in hex: "pending" if
 * the stamps hold the change, "unsent" if it is ours.  One with "stray" has a former key, and
 * cannot be tried again.  Version 1.1 kept each refused change as a patch of the first form.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/catalog.h"
#include "base/compat.h"
#include "base/subxact.h"
#include "commands/trigger.h"
#include "writeback/merge/value.h"
#include "miscadmin.h"
#include "rule/disguise.h"
#include "rule/spi.h"
#include "writeback/site/bytes.h"
#include "writeback/site/outbox.h"
#include "writeback/site/patch.h"
#include "writeback/site/pending.h"
#include "writeback/site/state.h"
#include "writeback/site/store.h"
#include "writeback/site/sum.h"
#include "utils/acl.h"
#include "utils/builtins.h"
#include "utils/jsonb.h"
#include "utils/lsyscache.h"

typedef struct Patching
{
	MlcSiteTable *table;
	Jsonb	   *patch;
	Oid			caller;
} Patching;

static JsonbValue *
member_of(JsonbContainer *object, const char *name)
{
	return JsonContainerIsObject(object) ? getKeyJsonValueFromContainer(object, name, strlen(name), NULL) : NULL;
}

/* False: that member of the patch says nothing of the column. */
static bool
look_up(Jsonb *patch, const char *name, const MlcSiteColumn *column, const char **text)
{
	JsonbValue *member = member_of(&patch->root, name);
	JsonbValue *value;

	if (member == NULL || member->type != jbvBinary)
		return false;
	value = member_of(member->val.binary.data, column->merge.name);
	for (int i = 0; value == NULL && i < list_length(column->merge.former); i++)
		value = member_of(member->val.binary.data, list_nth(column->merge.former, i));
	if (value)
		*text = value->type == jbvString ? pnstrdup(value->val.string.val, value->val.string.len) : NULL;
	return value != NULL;
}

static void
merge_operand(MlcSiteRow *row, MlcSiteCell *cell, const char *text)
{
	MlcSiteColumn *column = cell->column;
	MlcMergeValue operand = {.present = true,.datum = mlc_value_parse(&column->merge, text)};
	NullableDatum old = mlc_site_table_parse(row->table, column, mlc_site_row_value(row, cell));

	mlc_site_cell_assign(cell, mlc_site_table_print(row->table, column, mlc_value_merge(&column->merge, old, &operand)));
}

static void
patch_column(MlcSiteRow *row, MlcSiteColumn *column, Jsonb *patch)
{
	MlcSiteCell *cell = mlc_site_row_cell(row, NULL, column);
	const char *operand;

	cell->assigned = look_up(patch, "set", column, &cell->value) ||
		(row->fresh && look_up(patch, "revive", column, &cell->value));
	(void) look_up(patch, "add", column, &cell->added);
	if (look_up(patch, "merge", column, &operand) && operand)
		merge_operand(row, cell, operand);
}

static void
require_complete(Jsonb *patch, const char *name)
{
	JsonbValue *member = member_of(&patch->root, name);

	if (member && member->type == jbvBinary && member_of(member->val.binary.data, ""))
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("this site could not keep a value of the write"),
				 errdetail("It was too large, or has characters that the encoding of this database lacks.")));
}

static MlcSiteRow *
row_of(const Patching *work)
{
	MlcSiteTable *table = work->table;
	MlcSiteRow *row = mlc_site_row_make(table, makeStringInfo());

	require_complete(work->patch, "key");
	for (int i = 0; i < table->nkeys; i++)
	{
		const char *text;

		if (!look_up(work->patch, "key", &table->columns[i], &text))
			ereport(ERROR,
					(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
					 errmsg("the key of table %s has been altered since the change was made", table->name),
					 errhint("Make the row equal with mlcache.site_audit() and repair, and delete this entry.")));
		mlc_bytes_put_string(row->key, text);
	}
	return row;
}

static void
apply(void *argument)
{
	Patching   *work = argument;
	MlcSiteTable *table = work->table;
	MlcSiteRow *row = row_of(work);

	mlc_site_store_lock_one(row);
	row->exists = member_of(&work->patch->root, "delete") == NULL;
	row->fresh = row->stored == NULL;
	if (row->fresh && row->exists && member_of(&work->patch->root, "revive") == NULL)
		ereport(ERROR,
				(errcode(ERRCODE_NO_DATA_FOUND),
				 errmsg("the row does not exist in table %s", table->name)));
	if (row->exists == row->fresh &&
		pg_class_aclcheck(table->relid, work->caller, row->exists ? ACL_INSERT : ACL_DELETE) != ACLCHECK_OK)
		aclcheck_error(ACLCHECK_NO_PRIV, OBJECT_TABLE, get_rel_name(table->relid));
	require_complete(work->patch, "set");
	require_complete(work->patch, "merge");
	if (row->fresh)
		require_complete(work->patch, "revive");
	for (int i = table->nkeys; i < table->ncolumns; i++)
		patch_column(row, &table->columns[i], work->patch);
	mlc_site_store_write_one(row);
}

/* ---- rejected changes that were stored as patches of the first form ---- */

/* Merges one such patch into a row, unless that has been written since. */
static void
fold_patch(MlcSiteRow *row, Jsonb *patch)
{
	bool		deletes = member_of(&patch->root, "delete") != NULL;

	if (deletes || member_of(&patch->root, "revive"))
	{
		row->cells = NIL;
		row->exists = !deletes;
		row->fresh = deletes || row->stored == NULL;
	}
	for (int i = row->table->nkeys; i < row->table->ncolumns; i++)
	{
		MlcSiteColumn *column = &row->table->columns[i];
		MlcSiteCell *cell = mlc_site_row_cell(row, NULL, column);
		const char *value;
		const char *was;

		if (row->stored && look_up(patch, "was", column, &was) && !mlc_site_same(mlc_site_row_stored(row, column), was))
			continue;
		if (look_up(patch, "set", column, &value))
			mlc_site_cell_assign(cell, value);
		if (look_up(patch, "add", column, &value))
			cell->added = mlc_sum_add(cell->added, value);
	}
}

/* Moves all old patches of a row into its stamps, beneath what is pending there. */
static void
adopt_patches(MlcSiteRow *row, void *argument)
{
	Patching   *work = argument;
	MlcSiteRow	old = {.table = row->table,.stored = row->stored,.exists = row->stored != NULL};
	SPITupleTable *patches;

	patches = mlc_site_query("WITH old AS (SELECT * FROM mlcache.merge_rejected WHERE relation = $1::oid"
							 " AND patch -> 'key' = $2::jsonb -> 'key'),"
							 " moved AS (UPDATE mlcache.merge_rejected SET patch = jsonb_build_object('pending', encode($3, 'hex'))"
							 " WHERE id IN (SELECT id FROM old))"
							 " SELECT patch, sqlstate = '22P05' FROM old WHERE at >= to_timestamp($4 / 1e6) ORDER BY id",
							 "itbi", (int64) row->table->relid, JsonbToCString(NULL, &work->patch->root, 0), row->key,
							 row->mark ? row->mark->stamp : 0);
	if (row->fresh)
		return;
	mlc_site_table_become(row->table);
	for (uint64 i = 0; i < patches->numvals; i++)
	{
		fold_patch(&old, DatumGetJsonbP(mlc_site_field(patches, i, 0)));

		/* Such a patch has question marks for the characters. */
		for (int j = 0; DatumGetBool(mlc_site_field(patches, i, 1)) && j < list_length(old.cells); j++)
		{
			MlcSiteCell *cell = list_nth(old.cells, j);

			if (cell->assigned && cell->value && strstr(cell->value, "??"))
				cell->value = mlc_bytes_unknown;
		}
		if (DatumGetBool(mlc_site_field(patches, i, 1)) && memmem(row->key->data, row->key->len, "??", 2))
			ereport(ERROR,
					(errcode(ERRCODE_UNTRANSLATABLE_CHARACTER),
					 errmsg("the key has characters that the encoding of this database lacks")));
	}
	row->exists = old.exists;
	row->fresh = old.fresh;
	for (int i = 0; i < list_length(old.cells); i++)
	{
		MlcSiteCell *under = list_nth(old.cells, i);
		MlcSiteCell *cell = mlc_site_row_cell(row, NULL, under->column);

		if (cell->assigned)
			continue;
		cell->assigned = under->assigned;
		cell->value = under->value;
		cell->added = mlc_sum_add(under->added, cell->added);
	}
}

/* ---- entries ---- */

/* Runs a statement on an entry through its view, which checks the caller's rights. */
static bool
touch(const char *verb, const char *view, int64 id)
{
	return SPI_execute(psprintf("%s FROM mlcache.%s WHERE id OPERATOR(pg_catalog.=) " INT64_FORMAT, verb, view, id),
					   false, 0) >= 0 && SPI_processed > 0;
}

/* Reads an entry, if verb finds it in the view.  Then it leaves SPI connected. */
static bool
find(Patching *work, const char *table, const char *verb, const char *view, int64 id)
{
	List	   *rows = mlc_spi_run(psprintf("SELECT relation::oid, patch FROM mlcache.%s"
											" WHERE id = " INT64_FORMAT " AND patch IS NOT NULL", table, id));
	MlcDisguise disguise;
	char	  **record;

	if (rows == NIL)
		return false;
	SPI_connect();
	if (!touch(verb, view, id))
	{
		SPI_finish();
		return false;
	}
	record = linitial(rows);
	work->patch = DatumGetJsonbP(DirectFunctionCall1(jsonb_in, CStringGetDatum(record[1])));
	mlc_site_table_close_all();
	mlc_disguise_put_on(&disguise, mlc_merge_relid("site_self"));
	work->table = mlc_site_table_open(atooid(record[0]));
	mlc_disguise_take_off(&disguise);
	if (work->table == NULL)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("the table is no longer attached with merge rules")));
	return true;
}

/* The table's triggers and checks are its owner's code, and must not run as the caller. */
static void
apply_as_owner(Patching *work)
{
	ErrorData  *error;

	work->table->has_code = true;
	mlc_site_table_become(work->table);
	error = mlc_subxact_try(apply, work);

	/* With this code a restricted write refuses to defer a trigger. */
	if (error && error->sqlerrcode == ERRCODE_INSUFFICIENT_PRIVILEGE)
	{
		mlc_site_table_become(NULL);
		AfterTriggerSetState(makeNode(ConstraintsSetStmt));
		mlc_site_table_become(work->table);
		error = mlc_subxact_try(apply, work);
	}
	mlc_site_table_become(NULL);
	if (error)
		ReThrowError(error);
}

bool
mlc_patch_undo(int64 id)
{
	Patching	work = {.caller = GetUserId()};

	if (!find(&work, "merge_conflict", "DELETE", "conflicts", id))
		return false;
	if (work.caller == mlc_catalog_owner(work.table->relid))
	{
		int			nestlevel = mlc_disguise_pin_formats();

		apply(&work);
		mlc_disguise_unpin(nestlevel);
	}
	else
		apply_as_owner(&work);
	SPI_finish();
	return true;
}

/* The row whose key a member of the patch has in hex; NULL without that member. */
static MlcSiteRow *
row_under(const Patching *work, const char *name)
{
	JsonbValue *hex = member_of(&work->patch->root, name);
	StringInfo	key = makeStringInfo();

	if (hex == NULL || hex->type != jbvString)
		return NULL;
	enlargeStringInfo(key, hex->val.string.len);
	key->len = hex_decode(hex->val.string.val, hex->val.string.len, key->data);
	return mlc_site_row_make(work->table, key);
}

static void
send_again(MlcSiteRow *row)
{
	mlc_site_table_become(row->table);
	mlc_site_store_lock_one(row);
	mlc_site_row_require_size(row, NULL);
	mlc_site_table_become(NULL);
	mlc_outbox_send(row->table, row->key);
}

/* The flusher tries refused rows by itself, and may have been faster than the caller. */
static bool
is_settled(int64 id)
{
	return mlc_site_exists() &&
		mlc_spi_run(psprintf("SELECT FROM mlcache.merge_id_seq WHERE is_called AND " INT64_FORMAT " BETWEEN 1 AND last_value"
							 " AND NOT EXISTS (SELECT FROM mlcache.merge_rejected WHERE id = " INT64_FORMAT ")", id, id)) != NIL;
}

bool
mlc_patch_retry(int64 id, bool with_changes)
{
	Patching	work;
	MlcDisguise disguise;
	MlcSiteRow *row;

	if (!find(&work, "merge_rejected", "SELECT", "rejected", id))
		return is_settled(id);
	if (with_changes)
		ereport(ERROR,
				(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
				 errmsg("a change from another site cannot be edited when it is retried"),
				 errdetail("The other sites have applied it.")));
	if (!mlc_is_table_owner(work.table->relid, GetUserId()))
		aclcheck_error(ACLCHECK_NOT_OWNER, OBJECT_TABLE, get_rel_name(work.table->relid));
	mlc_disguise_put_on(&disguise, mlc_merge_relid("site_self"));
	if ((row = row_under(&work, "unsent")) != NULL)
		send_again(row);
	else if ((row = row_under(&work, "pending")) != NULL)
		mlc_pending_retry(row, NULL, NULL);
	else
		mlc_pending_retry(row_of(&work), adopt_patches, &work);
	mlc_disguise_take_off(&disguise);
	(void) touch("DELETE", "rejected", id);
	SPI_finish();
	return true;
}
