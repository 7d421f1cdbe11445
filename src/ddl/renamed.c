/*-------------------------------------------------------------------------
 *
 * ddl/renamed.c
 *	  The names that the columns of a rule had when it was attached.
 *
 * ddl/columns.c notes them in mlcache.rule_column when a column is renamed or dropped.
 * A deploy of an entry with the present names removes them.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/list.h"
#include "ddl/carrier.h"
#include "ddl/renamed.h"
#include "rule/spi.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"

char *
mlc_renamed_in(const MlcRule *rule, const char *key, const char *from, const char *to)
{
	char	   *old = psprintf("{%s}", from);
	StringInfoData out;

	initStringInfo(&out);
	for (const char *at = key; *at;)
	{
		int			literal = rule->tag == NULL && strncmp(at, "{{", 2) == 0 ? 2 : 1;

		if (strncmp(at, old, strlen(old)) == 0)
		{
			appendStringInfo(&out, "{%s}", to);
			at += strlen(old);
			continue;
		}
		appendBinaryStringInfo(&out, at, literal);
		at += literal;
	}
	return out.data;
}

void
mlc_renamed_remember(const MlcRule *rule, const char *was, const char *present)
{
	(void) mlc_spi_run(psprintf("WITH c (id, was, now) AS (VALUES (%d, %s::name, %s::name)),"
								" u AS (UPDATE mlcache.rule_column SET present = now FROM c"
								"  WHERE rule = id AND present = was RETURNING 1)"
								" INSERT INTO mlcache.rule_column SELECT * FROM c WHERE NOT EXISTS (TABLE u)"
								" ON CONFLICT (rule, written) DO UPDATE SET present = excluded.present",
								rule->id, mlc_spi_text(was), mlc_spi_text(present)));
}

List *
mlc_renamed_columns(const MlcRule *rule)
{
	List	   *rows = NIL;

	foreach_ptr(void, texts, mlc_spi_run(psprintf("SELECT written, present FROM mlcache.rule_column WHERE rule = %d ORDER BY 1", rule->id)))
	{
		MlcRenamed *row = palloc(sizeof(MlcRenamed));

		row->written = ((char **) texts)[0];
		row->present = ((char **) texts)[1];
		rows = lappend(rows, row);
	}
	return rows;
}

void
mlc_renamed_forget(const MlcRule *rule, const char *written)
{
	(void) mlc_spi_run(psprintf("DELETE FROM mlcache.rule_column WHERE rule = %d AND written = %s",
								rule->id, mlc_spi_text(written)));
}

/* Those whose column is in the key, while another column has the written name. */
static List *
set_aside(const MlcRule *rule)
{
	List	   *rows = NIL;

	foreach_ptr(MlcRenamed, row, mlc_renamed_columns(rule))
	{
		if (row->present && mlc_rule_key_has_column(rule, row->present) && get_attnum(rule->relid, row->written) != InvalidAttrNumber)
			rows = lappend(rows, row);
	}
	return rows;
}

static char *
with_written_names(const MlcRule *rule, List *rows)
{
	char	   *key = rule->key;

	foreach_ptr(MlcRenamed, row, rows)
	{
		if (row->present)
			key = mlc_renamed_in(rule, key, row->present, row->written);
	}
	return key;
}

char *
mlc_renamed_written_key(const MlcRule *rule)
{
	return with_written_names(rule, mlc_renamed_columns(rule));
}

char *
mlc_renamed_replaced_key(const MlcRule *rule)
{
	List	   *rows = set_aside(rule);

	return rows != NIL ? with_written_names(rule, rows) : NULL;
}

void
mlc_renamed_forget_all(const MlcRule *rule)
{
	(void) mlc_spi_run(psprintf("DELETE FROM mlcache.rule_column WHERE rule = %d", rule->id));
	mlc_carrier_note(rule->id);
}

Bitmapset *
mlc_renamed_rules(void)
{
	Bitmapset  *ids = NULL;

	foreach_ptr(void, row, mlc_spi_run("SELECT rule FROM mlcache.rule_column"))
		ids = bms_add_member(ids, pg_strtoint32(((char **) row)[0]));
	return ids;
}
