/*-------------------------------------------------------------------------
 *
 * audit/keys/siblings.c
 *	  Tells the other cached keys of a table from logins, where a template matches both.
 *
 * A text column at the end of a template also takes longer keys.  So a right 'model:{id}' matches
 * "model:7:list", and 'user:{id}' matches "user:ann@example.org".  Those end in a fixed word, or
 * in a value of the table, while a login ends in its token.  This is only a guess, so it never
 * lets a rule purge.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/table.h"
#include "audit/keys/family.h"
#include "audit/keys/siblings.h"
#include "base/compat.h"
#include "base/dry_run.h"
#include "base/list.h"
#include "base/timelimit.h"
#include "catalog/pg_type.h"
#include "executor/spi.h"
#include "rule/access.h"
#include "rule/hint.h"
#include "rule/spi.h"
#include "utils/builtins.h"
#include "utils/rel.h"
#include "utils/snapmgr.h"
#include "utils/timestamp.h"

#define SHARED_BY 3				/* keys that make an ending a fixed word */
#define MOST_ROWS 100000		/* that are searched for the other endings */

typedef struct EndingSearch
{
	const MlcPreview *preview;
	List	   *endings;		/* one for each key in question */
	int			found;			/* how many of them are values of the table */
} EndingSearch;

static int
count_delimiters(const char *string)
{
	int			count = 0;

	for (const char *at = strpbrk(string, MLC_FAMILY_DELIMITERS); at; at = strpbrk(at + 1, MLC_FAMILY_DELIMITERS))
		count++;
	return count;
}

static char *
ending_of(char *key)
{
	for (char *at = strpbrk(key, MLC_FAMILY_DELIMITERS); at; at = strpbrk(key, MLC_FAMILY_DELIMITERS))
		key = at + 1;
	return key;
}

static bool
is_fixed_word(const char *ending, List *keys)
{
	int			sharing = 0;

	foreach_ptr(char, key, keys)
		sharing += strcmp(ending_of(key), ending) == 0;
	return sharing >= SHARED_BY && strpbrk(ending, "0123456789") == NULL;
}

/* Has the key just the parts of a template that ends in a fixed word?  Applications cache empty lists so. */
static bool
is_enclosed(const MlcRule *rule, const char *key)
{
	const MlcKeyPart *first = &rule->template->parts[0];
	const MlcKeyPart *last = &rule->template->parts[rule->template->nparts - 1];

	return !first->is_column && !last->is_column && strchr(MLC_FAMILY_DELIMITERS, last->text[0]) != NULL &&
		count_delimiters(key) == count_delimiters(rule->key);
}

static char *
text_columns(Oid relid)
{
	Relation	relation = table_open(relid, AccessShareLock);
	StringInfo	columns = makeStringInfo();

	for (int i = 0; i < RelationGetNumberOfAttributes(relation); i++)
	{
		Form_pg_attribute column = TupleDescAttr(RelationGetDescr(relation), i);

		if (!column->attisdropped && (column->atttypid == TEXTOID || column->atttypid == VARCHAROID))
			appendStringInfo(columns, "%s%s COLLATE \"C\"", columns->len > 0 ? ", " : "", quote_identifier(NameStr(column->attname)));
	}
	table_close(relation, NoLock);
	return columns->data;
}

static void
search_table(void *arg)
{
	EndingSearch *search = arg;
	const MlcRule *rule = search->preview->rule;
	const char *endings = mlc_spi_texts(search->endings);
	char	   *query = psprintf("SELECT FROM unnest(%s) ending WHERE ending IN (SELECT DISTINCT cell"
								 " FROM (SELECT ARRAY[%s]::text[] AS cells FROM %s LIMIT %d) sample, unnest(cells) cell"
								 " WHERE cell = ANY (%s))",
								 endings, text_columns(rule->relid), mlc_hint_table(rule->relid), MOST_ROWS, endings);
	MlcDisguise disguise;

	mlc_disguise_put_on(&disguise, rule->relid);
	mlc_source_pin_names();
	PushActiveSnapshot(GetLatestSnapshot());
	SPI_connect();
	if (SPI_execute(query, true, 0) == SPI_OK_SELECT)
		search->found = (int) SPI_processed;
	SPI_finish();
	PopActiveSnapshot();
	mlc_disguise_take_off(&disguise);
}

/* A search that fails or takes too long finds nothing, which errs on the side of a refusal. */
static void
search_in_time(void *arg)
{
	EndingSearch *search = arg;
	MlcTimeLimit limit = {.deadline = TimestampTzPlusMilliseconds(GetCurrentTimestamp(), search->preview->lookup_timeout)};

	(void) mlc_timelimit_catch(&limit, search_table, search);
}

int
mlc_siblings_count(const MlcPreview *preview)
{
	EndingSearch search = {.preview = preview};
	bool		has_own_keys = preview->with_row != NIL;
	int			count = 0;

	foreach_ptr(char, key, preview->without_row)
	{
		if (is_enclosed(preview->rule, key) || (has_own_keys && is_fixed_word(ending_of(key), preview->without_row)))
			count++;
		else if (has_own_keys && ending_of(key) != key)
			search.endings = lappend(search.endings, ending_of(key));
	}
	if (search.endings != NIL)
		mlc_dry_run(search_in_time, &search);
	return count + search.found;
}
