/*-------------------------------------------------------------------------
 *
 * site/patch.c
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
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/compat.h"
#include "document/catalog.h"
#include "miscadmin.h"
#include "model/disguise.h"
#include "site/bytes.h"
#include "site/outbox.h"
#include "site/patch.h"
#include "site/state.h"
#include "site/store.h"
#include "utils/builtins.h"
#include "utils/jsonb.h"
#include "utils/lsyscache.h"

typedef struct Patching
{
	MlcSiteTable *table;
	Jsonb	   *patch;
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
patch_column(MlcSiteRow *row, MlcSiteColumn *column, Jsonb *patch)
{
	MlcSiteCell *cell = mlc_site_row_cell(row, NULL, column);
	const char *was;

	cell->assigned = look_up(patch, "set", column, &cell->value) ||
		(row->fresh && look_up(patch, "revive", column, &cell->value));
	if (row->stored && look_up(patch, "was", column, &was))
		cell->assigned &= mlc_site_same(mlc_site_row_stored(row, column), was);
	(void) look_up(patch, "add", column, &cell->added);
}

static void
apply(void *argument)
{
	Patching   *work = argument;
	MlcSiteTable *table = work->table;
	MlcSiteRow *row = mlc_site_row_make(table, makeStringInfo());

	for (int i = 0; i < table->nkeys; i++)
	{
		const char *text;

		if (!look_up(work->patch, "key", &table->columns[i], &text))
			ereport(ERROR,
					(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
					 errmsg("table %s has another key by now", table->name)));
		mlc_bytes_put_string(row->key, text);
	}
	mlc_site_store_lock_one(row);
	row->exists = member_of(&work->patch->root, "delete") == NULL;
	row->fresh = row->stored == NULL;
	if (row->fresh && row->exists && member_of(&work->patch->root, "revive") == NULL)
		ereport(ERROR,
				(errcode(ERRCODE_NO_DATA_FOUND),
				 errmsg("the row does not exist in table %s", table->name)));
	for (int i = table->nkeys; i < table->ncolumns; i++)
		patch_column(row, &table->columns[i], work->patch);
	mlc_site_store_write_one(row);
}

/* Removes a record through its view, which checks the rights.  Connects to SPI. */
static bool
take(Patching *work, const char *table, const char *view, int64 id)
{
	char	   *where = psprintf("WHERE id OPERATOR(pg_catalog.=) " INT64_FORMAT, id);
	List	   *rows = mlc_catalog_run(psprintf("SELECT relation::oid, patch FROM mlcache.%s %s AND patch IS NOT NULL", table, where));
	MlcDisguise disguise;
	char	  **record;

	if (rows == NIL)
		return false;
	SPI_connect();
	if (SPI_execute(psprintf("DELETE FROM mlcache.%s %s", view, where), false, 0) != SPI_OK_DELETE || SPI_processed == 0)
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

bool
mlc_patch_undo(int64 id)
{
	Patching	work;
	int			nestlevel;

	if (!take(&work, "merge_conflict", "conflicts", id))
		return false;
	nestlevel = mlc_disguise_pin_formats();
	apply(&work);
	mlc_disguise_unpin(nestlevel);
	SPI_finish();
	return true;
}

bool
mlc_patch_retry(int64 id, bool with_changes)
{
	Patching	work;

	if (!take(&work, "merge_rejected", "rejected", id))
		return false;
	if (with_changes)
		ereport(ERROR,
				(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
				 errmsg("a change of another site can be tried again only as it is"),
				 errdetail("The other sites have applied it.")));
	if (!mlc_is_table_owner(work.table->relid, GetUserId()))
		aclcheck_error(ACLCHECK_NOT_OWNER, OBJECT_TABLE, get_rel_name(work.table->relid));
	mlc_site_table_become(work.table);
	mlc_outbox_bypass(apply, &work);
	mlc_site_table_become(NULL);
	SPI_finish();
	return true;
}
