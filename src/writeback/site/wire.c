/*-------------------------------------------------------------------------
 *
 * writeback/site/wire.c
 *	  Changes as they travel between sites.
 *
 * A batch has a directory and one or more parts.  The directory lists tables and
 * columns with every name that they have had, so that sites can rename them one after
 * the other.  A part is a series of changes, which refer to the directory by number.
 * A stamp is sent as its difference from the one before.
 *
 * What the directory tells of types and keys follows the names, as strings that begin with
 * a control character.  A batch that was stored before 1.6 has none.
 *
 * A restatement travels as an update that has its kind for a stamp, and only steps of
 * MLC_SITE_SPELL.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/list.h"
#include "common/pg_lzcompress.h"
#include "miscadmin.h"
#include "shm/trouble.h"
#include "writeback/site/bytes.h"
#include "writeback/site/convert.h"
#include "writeback/site/rekey.h"
#include "writeback/site/state.h"
#include "writeback/site/sum.h"
#include "writeback/site/wire.h"
#include "storage/lmgr.h"
#include "utils/memutils.h"

#define FORMAT 1

/* What such strings begin with. */
#define REMARK_TYPE '\1'		/* see mlc_convert_describe() */
#define REMARK_REKEYED '\2'		/* the table has had another key */
#define REMARK_STRICT '\3'

typedef struct WireTable
{
	MlcSiteTable *table;		/* NULL: it is no longer shared here */
	int			nkeys;
	List	   *columns;		/* MlcSiteColumn or NULL, the key's first */
	List	   *names;			/* when reading; NULL for a dropped column */
	List	   *versions;		/* when reading; see writeback/site/convert.h */
	bool		rekeyed;
} WireTable;

/* ---- writing ---- */

static int
number_column(WireTable *entry, MlcSiteColumn *column)
{
	for (int i = 0; i < list_length(entry->columns); i++)
		if (list_nth(entry->columns, i) == column)
			return i;
	entry->columns = lappend(entry->columns, column);
	return list_length(entry->columns) - 1;
}

/* Changes come table by table, so theirs is the directory's last. */
static WireTable *
enter_table(MlcSiteWire *wire, MlcSiteTable *table)
{
	WireTable  *entry = wire->directory ? llast(wire->directory) : NULL;

	if (wire->part.data == NULL)
		initStringInfo(&wire->part);
	if (entry && entry->table == table)
		return entry;
	entry = palloc0(sizeof(WireTable));
	entry->table = table;
	for (int i = 0; i < table->nkeys; i++)
		(void) number_column(entry, &table->columns[i]);
	wire->directory = lappend(wire->directory, entry);
	return entry;
}

/* A kind or verb, with the stamp if there is one. */
static void
put_stamped(MlcSiteWire *wire, int code, int64 stamp)
{
	mlc_bytes_put_number(&wire->part, 2 * code + (stamp != 0));
	if (stamp == 0)
		return;
	mlc_bytes_put_number(&wire->part, stamp - wire->stamp);
	wire->stamp = stamp;
}

void
mlc_site_wire_put(MlcSiteWire *wire, const MlcSiteChange *change)
{
	MemoryContext old = MemoryContextSwitchTo(wire->context);
	WireTable  *entry = enter_table(wire, change->table);
	ListCell   *lc;

	mlc_bytes_put_number(&wire->part, list_length(wire->directory) - 1);
	appendBinaryStringInfo(&wire->part, change->key->data, change->key->len);
	if (change->kind > MLC_SITE_DELETE)
		put_stamped(wire, MLC_SITE_UPDATE, change->kind);
	else
		put_stamped(wire, change->kind, change->stamp);
	mlc_bytes_put_number(&wire->part, list_length(change->steps));
	foreach(lc, change->steps)
	{
		MlcSiteStep *step = lfirst(lc);

		mlc_bytes_put_number(&wire->part, number_column(entry, step->column));
		put_stamped(wire, step->verb, step->stamp);
		mlc_bytes_put_string(&wire->part, step->value);
	}
	MemoryContextSwitchTo(old);
}

/* A part begins with its size before compression, or 0 if it is not compressed. */
StringInfo
mlc_site_wire_end_part(MlcSiteWire *wire)
{
	StringInfo	out = makeStringInfo();
	char	   *packed = palloc(PGLZ_MAX_OUTPUT(wire->part.len));
	int			size = pglz_compress(wire->part.data, wire->part.len, packed, PGLZ_strategy_default);

	mlc_bytes_put_number(out, size < 0 ? 0 : wire->part.len);
	if (size >= 0)
		appendBinaryStringInfo(out, packed, size);
	else if (wire->part.len > 0)
		appendBinaryStringInfo(out, wire->part.data, wire->part.len);
	wire->part.len = 0;
	wire->stamp = 0;
	return out;
}

static List *
add_remarks(const List *names, char kind, List *remarks)
{
	List	   *all = list_copy(names);

	foreach_ptr(char, remark, remarks)
		all = lappend(all, psprintf("%c%s", kind, remark));
	return all;
}

static void
put_names(StringInfo out, const char *present, const List *former)
{
	ListCell   *lc;

	mlc_bytes_put_string(out, present);
	foreach(lc, former)
		mlc_bytes_put_string(out, lfirst(lc));
	mlc_bytes_put_string(out, NULL);
}

StringInfo
mlc_site_wire_directory(const MlcSiteWire *wire)
{
	StringInfo	out = makeStringInfo();
	ListCell   *lc;

	mlc_bytes_put_number(out, FORMAT);
	foreach(lc, wire->directory)
	{
		WireTable  *entry = lfirst(lc);
		List	   *former = entry->table->former;

		if (mlc_site_table_keyed_at(entry->table) != 0)
			former = add_remarks(former, REMARK_REKEYED, list_make1(""));
		if (wire->strict)
			former = add_remarks(former, REMARK_STRICT, list_make1(""));
		put_names(out, entry->table->name, former);
		mlc_bytes_put_number(out, entry->table->nkeys);
		mlc_bytes_put_number(out, list_length(entry->columns));
		for (int i = 0; i < list_length(entry->columns); i++)
		{
			MlcSiteColumn *column = list_nth(entry->columns, i);

			put_names(out, column->merge.name, add_remarks(column->merge.former, REMARK_TYPE, mlc_convert_describe(column)));
		}
	}
	return out;
}

/* ---- reading ---- */

static List *
read_names(StringInfo in)
{
	List	   *names = NIL;

	for (char *name = mlc_bytes_name(in); name; name = mlc_bytes_string(in))
		names = lappend(names, name);
	return names;
}

static List *
remarks_among(const List *names, char kind)
{
	List	   *remarks = NIL;

	for (int i = 1; i < list_length(names); i++)
		if (*(char *) list_nth(names, i) == kind)
			remarks = lappend(remarks, (char *) list_nth(names, i) + 1);
	return remarks;
}

/* False: no table of these names was ever shared here. */
static bool
find_table(WireTable *entry, const List *names)
{
	ListCell   *lc;

	foreach(lc, names)
	{
		SPITupleTable *found = mlc_site_query("SELECT relation FROM mlcache.site_name WHERE attnum = 0 AND name = $1",
											  "t", lfirst(lc));
		Oid			relid;

		if (found->numvals == 0)
			continue;
		relid = DatumGetObjectId(mlc_site_field(found, 0, 0));
		entry->table = OidIsValid(relid) ? mlc_site_table_open(relid) : NULL;

		/*
		 * An attach is visible before it has invalidated our rules, and holds
		 * its lock until then.
		 */
		if (entry->table == NULL && OidIsValid(relid))
		{
			LockRelationOid(relid, RowExclusiveLock);
			entry->table = mlc_site_table_open(relid);
		}
		if (entry->table == NULL)
			(void) mlc_trouble_report(MyDatabaseId, MLC_FINDING_TABLE_NO_LONGER_SHARED, lfirst(lc),
									  "Other sites still change the table. It was dropped or detached here, so their changes are left out.",
									  "Detach it everywhere, or attach it here and run mlcache.site_send() at another site.");
		return true;
	}
	return false;
}

static void
find_column(MlcSiteWire *wire, WireTable *entry, const List *names)
{
	List	   *types = remarks_among(names, REMARK_TYPE);
	MlcSiteColumn *column = NULL;
	char	   *name = linitial(names);

	for (int i = 0; entry->table && name && !column && i < list_length(names); i++)
	{
		column = mlc_site_table_column(entry->table, list_nth(names, i));
		if (column == NULL && mlc_site_table_dropped(entry->table, list_nth(names, i)))
			name = NULL;
	}
	entry->columns = lappend(entry->columns, column);
	entry->names = lappend(entry->names, column ? column->merge.name : name);
	entry->versions = lappend_int(entry->versions, entry->table && name ? mlc_convert_choose(column, types) : MLC_CONVERT_NONE);
	wire->retyped |= column && mlc_convert_differs(column, types);
}

static bool
has_same_key(const WireTable *entry)
{
	if (entry->nkeys != entry->table->nkeys || entry->nkeys > list_length(entry->columns))
		return false;
	for (int i = 0; i < entry->nkeys; i++)
		if (list_nth(entry->columns, i) != &entry->table->columns[i])
			return false;
	return true;
}

/* A site never waits for a key that it has had, so sites with the same migrations never wait. */
static bool
has_former_key(const WireTable *entry, const List *names)
{
	if (entry->nkeys > list_length(entry->columns))
		return false;
	foreach_ptr(MlcSiteKey, key, entry->table->keys)
	{
		if (mlc_site_key_has_columns(key, list_copy_head(entry->columns, entry->nkeys)))
			return true;
	}

	/* Our key may have been widened before keys were noted. */
	return remarks_among(names, REMARK_REKEYED) == NIL && entry->table->nkeys > entry->nkeys;
}

const char *
mlc_site_wire_open(MlcSiteWire *wire, StringInfo directory)
{
	if (mlc_bytes_number(directory) != FORMAT)
		return "It was written by a later version of mlcache.";
	while (directory->cursor < directory->len)
	{
		WireTable  *entry = palloc0(sizeof(WireTable));
		List	   *names = read_names(directory);

		if (!find_table(entry, names))
			return psprintf("Table %s is not attached with merge rules here.", (char *) linitial(names));
		entry->nkeys = mlc_bytes_index(directory, MLC_KEY_MAX_COLUMNS + 1);
		for (int n = mlc_bytes_index(directory, directory->len); n > 0; n--)
		{
			find_column(wire, entry, read_names(directory));
			if (llast_int(entry->versions) == MLC_CONVERT_WAIT)
				return psprintf("A migration there has given column \"%s\" of table %s another type.",
								(char *) llast(entry->names), entry->table->name);
		}
		entry->rekeyed = entry->table && !has_same_key(entry);
		if (entry->rekeyed && !has_former_key(entry, names))
			return psprintf("The key of table %s has other columns here, or another order.", entry->table->name);
		wire->rekeyed |= entry->rekeyed;
		wire->strict |= remarks_among(names, REMARK_STRICT) != NIL;
		wire->directory = lappend(wire->directory, entry);
	}
	return NULL;
}

static int
read_stamped(MlcSiteWire *wire, int highest, int64 *stamp)
{
	int			code = mlc_bytes_index(&wire->part, 2 * highest + 2);

	if (code % 2)
		wire->stamp += mlc_bytes_number(&wire->part);
	*stamp = code % 2 ? wire->stamp : 0;
	return code / 2;
}

static void
convert_step(const WireTable *entry, MlcSiteKind kind, MlcSiteStep *step, int version)
{
	if (step->verb == MLC_SITE_ADD)
	{
		step->value = mlc_convert_amount(entry->table, step->column, version, step->value);
		return;
	}
	step->value = mlc_convert_value(entry->table, step->column, version, step->value);
	if (step->verb == MLC_SITE_BASE)
		step->value = mlc_sum_amount(step->column->merge.type, step->value);
	else if (step->verb == MLC_SITE_SPELL && kind < MLC_SITE_DELETE)
		step->name = NULL;
}

static MlcSiteChange *
read_change(MlcSiteWire *wire)
{
	StringInfo	in = &wire->part;
	WireTable  *entry = list_nth(wire->directory, mlc_bytes_index(in, list_length(wire->directory)));
	MlcSiteChange *change = palloc0(sizeof(MlcSiteChange));

	change->table = entry->table;
	change->key = palloc0(sizeof(StringInfoData));
	change->key->data = in->data + in->cursor;
	for (int i = 0; i < entry->nkeys; i++)
		pfree(mlc_bytes_name(in));
	change->key->len = in->data + in->cursor - change->key->data;
	if (wire->retyped && entry->table)
		change->key = mlc_convert_key(entry->table, entry->columns, entry->versions, change->key);
	change->kind = read_stamped(wire, MLC_SITE_DELETE, &change->stamp);
	if (change->kind == MLC_SITE_UPDATE && change->stamp > MLC_SITE_DELETE && change->stamp <= MLC_SITE_ABSENT)
		change->kind = change->stamp;
	for (int n = mlc_bytes_index(in, in->len); n > 0; n--)
	{
		int			number = mlc_bytes_index(in, list_length(entry->columns));
		MlcSiteStep *step = palloc(sizeof(MlcSiteStep));

		step->name = list_nth(entry->names, number);
		step->column = list_nth(entry->columns, number);
		step->verb = read_stamped(wire, MLC_SITE_UNION, &step->stamp);
		mlc_bytes_garbled = false;
		step->value = mlc_bytes_string(in);
		if (mlc_bytes_garbled)
			step->value = mlc_bytes_unknown;
		if (list_nth_int(entry->versions, number) >= 0)
			convert_step(entry, change->kind, step, list_nth_int(entry->versions, number));
		if (step->name)
			change->steps = lappend(change->steps, step);
	}
	return change;
}

static List *
rekey(MlcSiteWire *wire, List *changes)
{
	List	   *placed = NIL;

	foreach_ptr(WireTable, entry, wire->directory)
	{
		List	   *own = NIL;

		foreach_ptr(MlcSiteChange, change, entry->rekeyed ? changes : NIL)
		{
			if (change->table == entry->table)
				own = lappend(own, change);
		}
		if (own != NIL)
			mlc_rekey(entry->table, list_copy_head(entry->columns, entry->nkeys), own);
	}
	foreach_ptr(MlcSiteChange, change, changes)
	{
		if (change->key)
			placed = lappend(placed, change);
		else if (change->former_key)
			wire->strays = lappend(wire->strays, change);
	}
	return placed;
}

List *
mlc_site_wire_read(MlcSiteWire *wire, StringInfo part)
{
	int			size = mlc_bytes_index(part, MaxAllocSize);
	List	   *changes = NIL;

	wire->part = *part;
	wire->stamp = 0;
	if (size > 0)
	{
		wire->part.data = palloc(size);
		wire->part.cursor = 0;
		wire->part.len = pglz_decompress(part->data + part->cursor, part->len - part->cursor,
										 wire->part.data, size, true);
		if (wire->part.len != size)
			ereport(ERROR,
					(errcode(ERRCODE_DATA_CORRUPTED),
					 errmsg("could not decompress a batch of changes from another site")));
	}
	while (wire->part.cursor < wire->part.len)
	{
		MlcSiteChange *change = read_change(wire);

		if (change->table)
			changes = lappend(changes, change);
	}
	wire->strays = NIL;
	if (wire->rekeyed)
		changes = rekey(wire, changes);
	mlc_site_table_become(NULL);
	return changes;
}
