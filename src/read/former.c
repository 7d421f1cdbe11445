/*-------------------------------------------------------------------------
 *
 * read/former.c
 *	  Entries that were made before their rule's table was altered.
 *
 * Rights are checked against today's columns, but an entry keeps those that it was
 * made with until the relay removes it.  The commit of such DDL closes the rule's
 * entries to reads in SQL meanwhile (rule/succession.c).  That is kept in shared
 * memory, which a standby, a restart and COMMIT PREPARED do not set.  So the row of
 * a table that has lost a column is also compared with the table, until the relay
 * has applied all that this session's catalogs show.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/catalog.h"
#include "base/compat.h"
#include "catalog/pg_attribute.h"
#include "read/former.h"
#include "read/read.h"
#include "rule/inval.h"
#include "rule/rule.h"
#include "utils/lsyscache.h"

#define KNOWN_RULES 256

typedef struct KnownRule
{
	int32		id;
	uint64		changes;		/* mlc_inval_changes before it was filled */
	MlcRuleStat *stat;			/* or NULL */
	Oid			relid;
	XLogRecPtr	dropped_by;		/* no column was dropped later; invalid: none
								 * was, or the entries are no rows */
} KnownRule;

static bool
has_dropped_column(Oid relid)
{
	FormData_pg_attribute column;

	for (int attnum = 1; mlc_catalog_column(relid, attnum, &column); attnum++)
		if (column.attisdropped)
			return true;
	return false;
}

static const KnownRule *
look_up(int32 id)
{
	static KnownRule rules[KNOWN_RULES];
	KnownRule  *known = &rules[(uint32) id % KNOWN_RULES];
	KnownRule	fresh = {.id = id,.changes = mlc_inval_changes};
	MlcRule    *rule;

	if (likely(known->id == id && known->changes == mlc_inval_changes))
		return known;
	if ((rule = mlc_rule_by_id(id)) != NULL)
	{
		fresh.stat = rule->stat;
		fresh.relid = rule->relid;
		if (rule->loader == NULL && has_dropped_column(fresh.relid))
			fresh.dropped_by = mlc_read_end_of_wal().lsn;
	}
	*known = fresh;
	return known;
}

bool
mlc_former_line(int32 rule, MlcVersion lo, XLogRecPtr applied)
{
	MlcRuleStat *stat = look_up(rule)->stat;

	if (stat == NULL)
		return false;
	if (pg_atomic_read_u32(&stat->inheriting) > 0)
		return true;
	pg_read_barrier();
	return pg_atomic_read_u64(&stat->inherited_at) > Max(applied, lo.lsn);
}

/* Reads the JSON string whose first byte is at *at, and leaves *at on its closing quote. */
static void
read_string(const char **at, const char *end, NameData *start)
{
	int			len = 0;

	for (; *at < end && **at != '"'; (*at)++)
	{
		if (**at == '\\' && *at + 1 < end)
			(*at)++;
		if (len < NAMEDATALEN - 1)
			start->data[len++] = **at;
	}
	start->data[len] = '\0';
}

bool
mlc_former_columns(int32 rule, const text * value, MlcVersion lo, XLogRecPtr applied)
{
	const KnownRule *known = look_up(rule);
	Oid			relid = known->relid;
	NameData	name = {{0}};
	const char *end;
	int			depth = 0;

	if (likely(known->dropped_by <= Max(applied, lo.lsn)) || value == NULL)
		return false;
	end = VARDATA_ANY(value) + VARSIZE_ANY_EXHDR(value);
	for (const char *at = VARDATA_ANY(value); at < end; at++)
	{
		if (*at == '"')
		{
			at++;
			read_string(&at, end, &name);
			if (at == end)
				break;
		}
		else if (*at == ':' && depth == 1 && get_attnum(relid, NameStr(name)) == InvalidAttrNumber)
			return true;
		else
			depth += (*at == '{') - (*at == '}');
	}
	return false;
}
