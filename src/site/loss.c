/*-------------------------------------------------------------------------
 *
 * site/loss.c
 *	  Keeps writes that have lost, and changes that a table has refused.
 *
 * Each is kept with a patch that makes up for it, which site/patch.c describes.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "site/loss.h"
#include "site/state.h"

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

static void
add_loss(MlcSiteRow *row, const char *column, const MlcSiteMark *loser, const char *lost,
		 const MlcSiteMark *winner, const char *won, const char *patch)
{
	SiteLoss	loss = {column, loser->origin, lost, loser->stamp, won, winner->stamp, patch};

	row->losses = lappend(row->losses, memcpy(palloc(sizeof(loss)), &loss, sizeof(loss)));
}

void
mlc_loss_of_value(MlcSiteRow *row, const MlcSiteCell *cell, const MlcSiteMark *loser,
				  const char *lost, const MlcSiteMark *winner, const char *won)
{
	bool		adds = loser->verb == MLC_SITE_ADD;
	StringInfo	member;
	const char *patch;

	/* Nobody wrote a value without a stamp: it is the column's default. */
	if (!adds && (loser->stamp == 0 || (row->exists && mlc_site_same(lost, won))))
		return;
	member = makeStringInfo();
	mlc_site_json_member(member, cell->name, lost);
	patch = psprintf("\"%s\": {%s}", adds ? "add" : "set", member->data);
	if (!row->exists)
		patch = psprintf("%s, \"revive\": %s", patch, row->tombstone ? row->tombstone : "{}");
	if (adds && lost && lost[0] != '-')
		lost = psprintf("+%s", lost);
	add_loss(row, cell->name, loser, lost, winner, won, patch);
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

/* The patch that does what was pending for a row. */
static const char *
patch_of_refused(MlcSiteRow *row)
{
	StringInfo	set = makeStringInfo();
	StringInfo	add = makeStringInfo();
	StringInfo	was = makeStringInfo();
	ListCell   *lc;

	if (row->fresh && !row->exists)
		return patch_of_row(NULL);
	foreach(lc, row->cells)
	{
		MlcSiteCell *cell = lfirst(lc);

		if (cell->column && cell->added)
			mlc_site_json_member(add, cell->name, cell->added);
		if (cell->column && cell->assigned)
			mlc_site_json_member(set, cell->name, cell->value);
		if (cell->column && cell->assigned && row->stored)
			mlc_site_json_member(was, cell->name, mlc_site_row_stored(row, cell->column));
	}
	return psprintf("\"set\": {%s}, \"add\": {%s}, \"was\": {%s}%s", set->data, add->data, was->data,
					row->fresh ? ", \"revive\": {}" : "");
}

void
mlc_loss_record(MlcSiteRow *row)
{
	const MlcRule *rule = row->table->merge->rule;
	StringInfo	key;
	StringInfo	members;
	char	  **texts;
	ListCell   *lc;

	if (row->losses == NIL && row->error == NULL)
		return;
	texts = mlc_site_row_key(row);
	key = makeStringInfo();
	members = makeStringInfo();
	(void) mlc_key_render(rule->template, (const char *const *) texts, key);
	for (int i = 0; i < row->table->nkeys; i++)
		mlc_site_json_member(members, row->table->columns[i].merge.name, texts[i]);
	foreach(lc, row->losses)
	{
		SiteLoss   *loss = lfirst(lc);

		(void) mlc_site_query("INSERT INTO mlcache.merge_conflict"
							  " (relation, key, column_name, writer, lost, lost_at, won, won_at, patch)"
							  " VALUES ($1::oid, $2, $3, 'site ' || split_part($4, '/', 1), $5,"
							  " to_timestamp(nullif($6, 0) / 1e6), $7, to_timestamp(nullif($8, 0) / 1e6), $9::jsonb)",
							  "ittttitit", (int64) rule->relid, key->data, loss->column, loss->origin,
							  loss->lost, loss->lost_at, loss->won, loss->won_at,
							  psprintf("{\"key\": {%s}, %s}", members->data, loss->patch));
	}
	if (row->error)
		(void) mlc_site_query("INSERT INTO mlcache.merge_rejected (relation, key, writer, sqlstate, error, patch, columns, operands)"
							  " SELECT $1::oid, $2, 'site ' || split_part($3, '/', 1), $4, $5, $6::jsonb,"
							  " coalesce(array_agg(key), '{}'), coalesce(array_agg(value), '{}')"
							  " FROM unnest('{set, add}'::text[]) verb, jsonb_each_text($6::jsonb -> verb)",
							  "ittttt", (int64) rule->relid, key->data, row->origin,
							  unpack_sql_state(row->sqlstate), row->error,
							  psprintf("{\"key\": {%s}, %s}", members->data, patch_of_refused(row)));
}
