/*-------------------------------------------------------------------------
 *
 * site/wire.c
 *	  Changes as they travel between sites.
 *
 * A batch has a directory and one or more parts.  The directory lists tables and
 * columns with every name that they have had, so that sites can rename them one after
 * the other.  A part is a series of changes, which refer to the directory by number.
 * A stamp is sent as its difference from the one before.
 *
 * A restatement travels as an update that has its kind for a stamp, and only steps of
 * MLC_SITE_SPELL.  Version 1.1 takes that for an update which changes nothing.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/list.h"
#include "common/pg_lzcompress.h"
#include "miscadmin.h"
#include "shm/trouble.h"
#include "site/bytes.h"
#include "site/state.h"
#include "site/wire.h"
#include "storage/lmgr.h"
#include "utils/memutils.h"

#define FORMAT 1

typedef struct WireTable
{
	MlcSiteTable *table;		/* NULL: it is no longer shared here */
	int			nkeys;
	List	   *columns;		/* MlcSiteColumn or NULL, the key's first */
	List	   *names;			/* when reading; NULL for a dropped column */
} WireTable;

static const MlcTroubleKind unshared = {.name = "table no longer shared",.lifetime = 600};

void
mlc_site_wire_add_step(MlcSiteChange *change, MlcSiteColumn *column, MlcSiteVerb verb, int64 stamp, const char *value)
{
	MlcSiteStep step = {column ? column->merge.name : NULL, column, verb, stamp, value};

	change->steps = lappend(change->steps, memcpy(palloc(sizeof(step)), &step, sizeof(step)));
}

MlcSiteChange *
mlc_site_wire_copy(const MlcSiteChange *change)
{
	MlcSiteChange *copy = memcpy(palloc(sizeof(MlcSiteChange)), change, sizeof(MlcSiteChange));

	copy->key = mlc_bytes_of(mlc_bytes_datum(change->key));
	copy->steps = NIL;
	foreach_ptr(MlcSiteStep, step, change->steps)
	{
		MlcSiteStep *own = memcpy(palloc(sizeof(MlcSiteStep)), step, sizeof(MlcSiteStep));

		if (step->value && step->value != mlc_bytes_unknown)
			own->value = pstrdup(step->value);
		copy->steps = lappend(copy->steps, own);
	}
	return copy;
}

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

	if (entry == NULL)
		initStringInfo(&wire->part);
	else if (entry->table == table)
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

		put_names(out, entry->table->name, entry->table->former);
		mlc_bytes_put_number(out, entry->table->nkeys);
		mlc_bytes_put_number(out, list_length(entry->columns));
		for (int i = 0; i < list_length(entry->columns); i++)
		{
			MlcSiteColumn *column = list_nth(entry->columns, i);

			put_names(out, column->merge.name, column->merge.former);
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
			(void) mlc_trouble_report(MyDatabaseId, &unshared, lfirst(lc),
									  "Other sites still change the table. It was dropped or detached here, so their changes are left out.",
									  "Detach it everywhere, or attach it here and run mlcache.site_send() at another site.");
		return true;
	}
	return false;
}

static void
find_column(WireTable *entry, const List *names)
{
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
			find_column(entry, read_names(directory));
		if (entry->table && !has_same_key(entry))
			return psprintf("The key of table %s has other columns here, or another order.", entry->table->name);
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
		if (step->name)
			change->steps = lappend(change->steps, step);
	}
	return change;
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
					 errmsg("could not decompress a batch of a site")));
	}
	while (wire->part.cursor < wire->part.len)
	{
		MlcSiteChange *change = read_change(wire);

		if (change->table)
			changes = lappend(changes, change);
	}
	return changes;
}
