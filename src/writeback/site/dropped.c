/*-------------------------------------------------------------------------
 *
 * writeback/site/dropped.c
 *	  Lists the queued merges whose row another site has deleted.
 *
 * Write-back drops them without a trace, since whoever deletes a row has seen its merges.
 * Another site has not, so they lose as a concurrent UPDATE would, and can be put back.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "writeback/merge/apply.h"
#include "rule/disguise.h"
#include "writeback/site/bytes.h"
#include "writeback/site/dropped.h"
#include "writeback/site/loss.h"
#include "writeback/site/pages.h"
#include "writeback/site/state.h"
#include "writeback/site/sum.h"

/* If the stamps are gone already, it may have been another site. */
static bool
was_deleted_here(const MlcSiteRow *row, const char *self)
{
	return (row->mark && strcmp(row->mark->origin, self) == 0) ||
		mlc_site_query("SELECT FROM " MLC_OUTBOX_IN_USE " WHERE relation = $2::oid AND key = $3 AND event IN ('d', 'D') LIMIT 1",
					   "tib", mlc_pages_in_use(), (int64) row->table->relid, row->key)->numvals > 0;
}

static void
lose_operand(MlcSiteRow *row, const char *self, const MlcOperand *operand)
{
	MlcMergeColumn *rule = mlc_merge_column(row->table->merge, operand->column);
	MlcSiteColumn *column = rule ? mlc_site_table_column(row->table, rule->name) : NULL;
	MlcSiteMark loser = {.origin = self,.stamp = Max(operand->stamp, 1)};
	MlcSiteMark unknown = {0};

	if (column == NULL)
		return;
	loser.verb = rule->how == MLC_MERGE_SUM ? MLC_SITE_ADD : MLC_SITE_SET;
	mlc_loss_of_operand(row, mlc_site_row_cell(row, NULL, column), &loser,
						rule->how == MLC_MERGE_SUM ? mlc_sum_amount(rule->type, operand->value) : operand->value,
						row->mark ? row->mark : &unknown);
}

static void
list_dropped(const MlcMergeTable *merge, const char *key, List *operands)
{
	char	   *texts[MLC_KEY_MAX_COLUMNS];
	MlcSiteTable *table;
	MlcDisguise disguise;
	MlcSiteSelf self;
	MlcSiteRow *row;

	if (!mlc_site_exists() || !mlc_key_match(merge->rule->template, key, strlen(key), texts) ||
		(table = mlc_site_table_describe(merge->rule->relid)) == NULL)
		return;
	row = mlc_site_row_make(table, makeStringInfo());
	for (int i = 0; i < table->nkeys; i++)
		mlc_bytes_put_string(row->key, texts[i]);
	mlc_disguise_put_on(&disguise, mlc_merge_relid("site_self"));
	SPI_connect();
	mlc_site_row_recall(row);
	if (mlc_site_self(&self) && self.takes_part && !was_deleted_here(row, self.id))
	{
		row->exists = false;
		for (int i = 0; i < list_length(operands); i++)
			lose_operand(row, self.id, list_nth(operands, i));
		mlc_loss_record(row);
	}
	SPI_finish();
	mlc_disguise_take_off(&disguise);
}

void
mlc_dropped_init(void)
{
	mlc_apply_dropped_hook = list_dropped;
}
