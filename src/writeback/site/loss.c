/*-------------------------------------------------------------------------
 *
 * writeback/site/loss.c
 *	  Keeps writes that have lost, and changes that a table has refused.
 *
 * Each is kept with a patch that makes up for it, which writeback/site/patch.c describes.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/list.h"
#include "writeback/merge/ledger.h"
#include "writeback/site/bytes.h"
#include "writeback/site/loss.h"
#include "writeback/site/state.h"

typedef struct SiteLoss
{
	const char *column;			/* NULL: the whole row */
	const char *origin;
	const char *lost;
	int64		lost_at;
	const char *won;
	int64		won_at;
	const char *patch;			/* its members but for the key */
} SiteLoss;

static const char *
kept(const char *value)
{
	return value && strlen(value) > MLC_SITE_MAX_KEPT ? mlc_bytes_unknown : value;
}

static void
add_loss(MlcSiteRow *row, const char *column, const MlcSiteMark *loser, const char *lost,
		 const MlcSiteMark *winner, const char *won, const char *patch)
{
	SiteLoss	loss = {column, loser->origin, kept(lost), loser->stamp, kept(won), winner->stamp, patch};

	row->losses = lappend(row->losses, memcpy(palloc(sizeof(loss)), &loss, sizeof(loss)));
}

/* verb is the member of the patch that gets the lost value. */
static void
add_value(MlcSiteRow *row, const MlcSiteCell *cell, const char *verb, const MlcSiteMark *loser,
		  const char *lost, const MlcSiteMark *winner, const char *won)
{
	StringInfo	member = makeStringInfo();
	const char *patch;

	mlc_site_json_member(member, cell->name, lost);
	patch = psprintf("\"%s\": {%s}", verb, member->data);
	if (!row->exists)
		patch = psprintf("%s, \"revive\": %s", patch, row->tombstone ? row->tombstone : "{}");
	if (loser->verb == MLC_SITE_ADD && lost && lost != mlc_bytes_unknown && lost[0] != '-')
		lost = psprintf("+%s", lost);
	add_loss(row, cell->name, loser, lost, winner, won, patch);
}

void
mlc_loss_of_value(MlcSiteRow *row, const MlcSiteCell *cell, const MlcSiteMark *loser,
				  const char *lost, const MlcSiteMark *winner, const char *won)
{
	bool		adds = loser->verb == MLC_SITE_ADD;

	/* Nobody wrote a value without a stamp: it is the column's default. */
	if (adds || (loser->stamp != 0 && !(row->exists && mlc_site_same(lost, won))))
		add_value(row, cell, adds ? "add" : "set", loser, lost, winner, won);
}

void
mlc_loss_of_operand(MlcSiteRow *row, const MlcSiteCell *cell, const MlcSiteMark *loser,
					const char *lost, const MlcSiteMark *winner)
{
	MlcMergeHow how = cell->column->merge.how;

	add_value(row, cell, how == MLC_MERGE_SUM ? "add" : how == MLC_MERGE_LAST ? "set" : "merge", loser, lost, winner, NULL);
}

static const char *
patch_of_row(const char *json)
{
	return json ? psprintf("\"revive\": {}, \"set\": %s", json) : "\"delete\": {}";
}

void
mlc_loss_of_row(MlcSiteRow *row, const MlcSiteMark *loser, MlcSiteRow *lost,
				const MlcSiteMark *winner, MlcSiteRow *won)
{
	const char *before = lost->exists ? mlc_site_row_json(lost) : NULL;
	const char *after = won->exists ? mlc_site_row_json(won) : NULL;

	if (!mlc_site_same(before, after))
		add_loss(row, NULL, loser, before, winner, after, patch_of_row(before));
}

/* The row's key in Redis.  Sets *members to its columns, as the inside of an object. */
static char *
key_of(const MlcSiteRow *row, char **members)
{
	char	  **texts = mlc_site_row_key(row);
	StringInfo	key = makeStringInfo();
	StringInfo	out = makeStringInfo();

	if (mlc_bytes_garbled)
		mlc_site_json_member(out, "", NULL);
	for (int i = 0; i < row->table->nkeys; i++)
		mlc_site_json_member(out, row->table->columns[i].merge.name, texts[i]);
	*members = out->data;
	(void) mlc_key_render(row->table->merge->rule->template, (const char *const *) texts, key);
	return key->data;
}

void
mlc_loss_record(MlcSiteRow *row)
{
	char	   *members;
	char	   *key;
	ListCell   *lc;

	if (row->losses == NIL)
		return;
	key = key_of(row, &members);
	mlc_site_table_become(NULL);
	foreach(lc, row->losses)
	{
		SiteLoss   *loss = lfirst(lc);

		(void) mlc_site_query("INSERT INTO mlcache.merge_conflict"
							  " (relation, key, column_name, writer, lost, lost_at, won, won_at, patch, id)"
							  " VALUES ($1::oid, $2, $3, 'site ' || split_part($4, '/', 1), $5,"
							  " to_timestamp(nullif($6, 0) / 1e6), $7, to_timestamp(nullif($8, 0) / 1e6), $9::jsonb, $10)",
							  "ittttititi", (int64) row->table->relid, key, loss->column, loss->origin,
							  loss->lost, loss->lost_at, loss->won, loss->won_at,
							  psprintf("{\"key\": {%s}, %s}", members, loss->patch), mlc_ledger_next_id());
	}
	row->losses = NIL;
}

/* What is pending for a row, as a JSON array of the values and of the amounts. */
static char *
pending_of(const MlcSiteRow *row)
{
	StringInfo	set = makeStringInfo();
	StringInfo	add = makeStringInfo();
	ListCell   *lc;

	foreach(lc, row->cells)
	{
		MlcSiteCell *cell = lfirst(lc);

		if (cell->column && cell->added)
			mlc_site_json_member(add, cell->name, cell->added);
		if (cell->column && cell->assigned)
			mlc_site_json_member(set, cell->name, cell->value);
	}
	return psprintf("[{%s}, {%s}]", set->data, add->data);
}

/* Returns the id of the entry.  Its patch has the row's key under the name kind. */
static int64
reject(const MlcSiteRow *row, const char *former_key, int64 id, const char *kind, const char *pending)
{
	char	   *members;
	const char *key = former_key ? former_key : key_of(row, &members);
	SPITupleTable *entry;

	mlc_site_table_become(NULL);
	entry = mlc_site_query("INSERT INTO mlcache.merge_rejected AS r"
						   " (id, relation, key, writer, sqlstate, error, patch, columns, operands)"
						   " SELECT $1, $2::oid, $3,"
						   " 'site ' || split_part($4, '/', 1), $5, $6, jsonb_build_object($7, encode($8, 'hex')),"
						   " coalesce(array_agg(key), '{}'), coalesce(array_agg(value), '{}')"
						   " FROM jsonb_array_elements($9::jsonb) v (verb), jsonb_each_text(verb) WHERE key <> ''"
						   " ON CONFLICT (id) DO UPDATE SET sqlstate = excluded.sqlstate, error = excluded.error,"
						   " columns = excluded.columns, operands = excluded.operands RETURNING id",
						   "iitttttbt", id != 0 ? id : mlc_ledger_next_id(), (int64) row->table->relid, key, row->origin,
						   unpack_sql_state(row->sqlstate), row->error, kind, row->key, pending);
	return DatumGetInt64(mlc_site_field(entry, 0, 0));
}

void
mlc_loss_record_refusal(MlcSiteRow *row)
{
	if (row->error)
		row->rejection = reject(row, NULL, row->rejection, "pending", pending_of(row));
	else if (row->rejection)
	{
		(void) mlc_site_query("DELETE FROM mlcache.merge_rejected WHERE id = $1", "i", row->rejection);
		row->rejection = 0;
	}
}

void
mlc_loss_record_unsent(MlcSiteRow *row)
{
	(void) reject(row, NULL, 0, "unsent", "[]");
}

void
mlc_loss_record_stray(const MlcSiteChange *change, const char *origin)
{
	MlcSiteRow *row = mlc_site_row_make(change->table, makeStringInfo());

	foreach_ptr(MlcSiteStep, step, change->steps)
		mlc_site_cell_assign(mlc_site_row_cell(row, step->name, step->column), step->value);
	row->origin = origin;
	row->sqlstate = ERRCODE_NO_DATA_FOUND;
	row->error = "the change has a former key of the table, and fits no row; " MLC_SITE_REPAIR_ADVICE;
	(void) reject(row, change->former_key, 0, "stray", pending_of(row));
}
