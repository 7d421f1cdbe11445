/*-------------------------------------------------------------------------
 *
 * base/catalog.h
 *	  Reading the catalogs, and keeping the objects that we make there.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_BASE_CATALOG_H
#define MLC_BASE_CATALOG_H

#include "postgres.h"

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/relscan.h"
#include "base/list.h"
#include "catalog/dependency.h"
#include "catalog/pg_attribute.h"
#include "catalog/pg_depend.h"
#include "utils/rel.h"

/*
 * Opens a catalog or one of our tables, and scans the rows whose column attnum has
 * this Oid, or all rows if attnum is 0.  index may be InvalidOid.  A snapshot of NULL
 * is that of the catalogs.  mlc_catalog_end() releases the lock, too.
 */
extern SysScanDesc mlc_catalog_begin(Oid catalog, Oid index, Snapshot snapshot, AttrNumber attnum, Oid oid);
extern SysScanDesc mlc_catalog_begin_keys(Oid catalog, Oid index, Snapshot snapshot, int nkeys, ScanKey keys);
extern void mlc_catalog_end(SysScanDesc scan);

/* Scans the rows of pg_depend that refer to an object.  subid 0: or to any of its columns. */
extern SysScanDesc mlc_catalog_begin_dependents(Oid classid, Oid objectid, int subid);

/* Ends the scan, and returns copies of its rows (HeapTuple).  They are not detoasted. */
extern List *mlc_catalog_rows(SysScanDesc scan);

/* The same with only their fixed parts, such as Form_pg_class. */
extern List *mlc_catalog_forms(SysScanDesc scan);

/* The fixed part of an object's row, or NULL. */
extern void *mlc_catalog_form(Oid catalog, Snapshot snapshot, Oid oid);

/* A copy of a column of type text or pg_node_tree in the scan's current row, or NULL. */
extern char *mlc_catalog_text(SysScanDesc scan, HeapTuple row, AttrNumber attnum);

/* The same for a row of this system cache, and the tree that such a column holds, or NULL. */
extern char *mlc_catalog_cached_text(int cache, HeapTuple row, AttrNumber attnum);
extern Node *mlc_catalog_cached_tree(int cache, HeapTuple row, AttrNumber attnum);

/* Reads a column, dropped or not, without a lock on its relation.  False if there is none. */
extern bool mlc_catalog_column(Oid relid, int attnum, Form_pg_attribute column);

/* A copy of the fixed part of an object's row in this system cache, or NULL. */
extern void *mlc_catalog_cached_form(int cache, Oid oid);

/* Raises 42P01 unless the relation exists. */
extern void mlc_catalog_require_relation(Oid relid);

/* The owner of a relation; InvalidOid if it is gone. */
extern Oid	mlc_catalog_owner(Oid relid);

/* The Oids of the functions that an aggregate is made of, or NIL. */
extern List *mlc_catalog_aggregate(Oid function);

/* Is there an event trigger of this name, and would it fire in this session? */
extern bool mlc_catalog_event_trigger_fires(const char *name);

/* Drops an object that we have made, unless its Oid is invalid, and starts a new command. */
extern void mlc_catalog_drop(Oid classid, Oid objectid);

/* Makes an object depend on another, instead of any of that class and type, and starts a new command. */
extern void mlc_catalog_depend(Oid classid, Oid objectid, Oid refclassid, Oid refobjid, DependencyType type);

#endif							/* MLC_BASE_CATALOG_H */
