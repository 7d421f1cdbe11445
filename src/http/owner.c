/*-------------------------------------------------------------------------
 *
 * http/owner.c
 *	  Keeps a copy of a database from purging the HTTP caches of its original.
 *
 * An HTTP cache cannot be asked who purges it, so mlcache.http_owner has the OID of
 * the database that first named each url.  A copy by template has another OID.  A
 * restored dump renounces all its urls.
 *
 * A base backup has the same OID, and may as well be a promoted standby.  Redis
 * decides that (redis/claim.c), and the relay purges nothing until one has
 * accepted it.  A file names the data directory that was last accepted.  A
 * database that turns to another Redis while the file names another directory is
 * a copy, and renounces its urls.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <fcntl.h>
#include <unistd.h>

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "access/xact.h"
#include "catalog/indexing.h"
#include "catalog/namespace.h"
#include "common/hashfn.h"
#include "http/owner.h"
#include "miscadmin.h"
#include "redis/claim.h"
#include "storage/fd.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"

const char *const mlc_owner_detail =
"This database is a copy, and sends nothing to the HTTP cache of its original.";

/* ---- the table ---- */

/* NULL if the table is gone, as it is for a relay after DROP EXTENSION. */
static Relation
open_owners(LOCKMODE mode)
{
	Oid			relid = get_relname_relid("http_owner", get_namespace_oid("mlcache", true));

	return OidIsValid(relid) ? table_open(relid, mode) : NULL;
}

/* The same as hashtextextended(url, 0), which the update script uses. */
static Datum
hash_of(const char *url)
{
	return hash_any_extended((const unsigned char *) url, strlen(url), 0);
}

/* Returns a copy of the url's row, or NULL. */
static HeapTuple
find_row(Relation owners, const char *url)
{
	SysScanDesc scan;
	ScanKeyData key;
	HeapTuple	tuple;

	ScanKeyInit(&key, 1, BTEqualStrategyNumber, F_INT8EQ, hash_of(url));
	scan = systable_beginscan(owners, InvalidOid, false, NULL, 1, &key);
	tuple = heap_copytuple(systable_getnext(scan));
	systable_endscan(scan);
	return tuple;
}

bool
mlc_owner_is_other(const char *url)
{
	Relation	owners = open_owners(AccessShareLock);
	HeapTuple	row = owners ? find_row(owners, url) : NULL;
	bool		isnull;
	bool		other = row &&
	DatumGetObjectId(heap_getattr(row, 2, RelationGetDescr(owners), &isnull)) != MyDatabaseId;

	if (owners)
		table_close(owners, AccessShareLock);
	return other;
}

static void
set_owner(const char *url, Oid dbid, bool force)
{
	Relation	owners = open_owners(ShareRowExclusiveLock);
	Datum		values[2] = {hash_of(url), ObjectIdGetDatum(dbid)};
	bool		nulls[2] = {false};
	HeapTuple	row;

	row = find_row(owners, url);
	if (row && force)
		CatalogTupleDelete(owners, &row->t_self);
	if (row == NULL || force)
		CatalogTupleInsert(owners, heap_form_tuple(RelationGetDescr(owners), values, nulls));
	table_close(owners, NoLock);
	CommandCounterIncrement();
}

void
mlc_owner_claim(const char *url, bool force)
{
	set_owner(url, MyDatabaseId, force);
}

void
mlc_owner_renounce(const MlcHttpServer *server, bool force)
{
	if (mlc_owner_is_other(server->url))
		return;
	set_owner(server->url, InvalidOid, force);
	if (mlc_owner_is_other(server->url))
		ereport(WARNING,
				(errcode(ERRCODE_OBJECT_IN_USE),
				 errmsg("server \"%s\" is not purged by this database", server->name),
				 errdetail("%s", mlc_owner_detail),
				 errhint("%s", mlc_owner_advice(server))));
}

char *
mlc_owner_advice(const MlcHttpServer *server)
{
	return psprintf("Give it an HTTP cache of its own: ALTER SERVER %s OPTIONS (SET url '...'); If this database replaces the other: SELECT mlcache.take_over(%s);",
					quote_identifier(server->name), quote_literal_cstr(server->name));
}

/* ---- the file ---- */

static char *
directory_file(void)
{
	return psprintf("pg_stat/mlcache.http.%u.holder", MyDatabaseId);
}

void
mlc_owner_note_directory(bool accepted)
{
	const char *holder = accepted ? mlc_claim_holder() : "another";
	int			file = BasicOpenFile(directory_file(),
									 O_WRONLY | O_CREAT | PG_BINARY | (accepted ? 0 : O_EXCL));

	if (file < 0 && errno == EEXIST)
		return;
	if (file < 0 || write(file, holder, strlen(holder)) != (ssize_t) strlen(holder))
		ereport(WARNING,
				(errcode_for_file_access(),
				 errmsg("could not write file \"%s\": %m", directory_file())));
	if (file >= 0)
		close(file);
}

void
mlc_owner_forget_directory(void)
{
	/* It may never have been written. */
	(void) unlink(directory_file());
}

bool
mlc_owner_directory_is_copy(void)
{
	char		holder[128] = "";
	int			file = BasicOpenFile(directory_file(), O_RDONLY | PG_BINARY);
	bool		copy;

	if (file < 0)
		return false;
	copy = read(file, holder, sizeof(holder) - 1) > 0 && strcmp(holder, mlc_claim_holder()) != 0;
	close(file);
	return copy;
}
