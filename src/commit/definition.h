/*-------------------------------------------------------------------------
 *
 * commit/definition.h
 *	  The catalogs with and without the changes of this transaction, or of its latest commands.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_COMMIT_DEFINITION_H
#define MLC_COMMIT_DEFINITION_H

#include "postgres.h"

#include "access/attnum.h"
#include "access/htup.h"
#include "nodes/pg_list.h"

typedef enum MlcWhen
{
	MLC_BEFORE,					/* without the changes */
	MLC_AFTER
} MlcWhen;

/* What has changed of a relation, as bits. */
#define MLC_CHANGED_COLUMNS 0x01
#define MLC_CHANGED_WATCH 0x02	/* the trigger of mlcache.watch() */
#define MLC_CHANGED_OTHER 0x04	/* anything else that a query can notice */
#define MLC_CHANGED_EXPRESSIONS 0x08	/* which ones have a valid index */

/* The other functions are called between these.  The changes are those of command "start" and later ones. */
extern void mlc_definition_begin(CommandId start);
extern void mlc_definition_end(void);

/* Copies of the catalog rows (HeapTuple) whose indexed column has this Oid. */
extern List *mlc_definition_rows(MlcWhen when, Oid catalog, Oid index, AttrNumber attnum, Oid oid);

/*
 * Counts the objects that now have this name, up to "most", in one schema or with InvalidOid in
 * all that are not temporary.  The index has the name first, and the schema.
 */
extern int	mlc_definition_count_named(Oid catalog, Oid index, const NameData *name, Oid schema,
									   int most);

/* Copies of the rows that this transaction has removed (MLC_BEFORE) or added.  Reads the whole catalog. */
extern List *mlc_definition_written(MlcWhen when, Oid catalog);

/* The same among the rows of mlc_definition_rows(). */
extern List *mlc_definition_written_of(MlcWhen when, Oid catalog, Oid index, AttrNumber attnum, Oid oid);

/* Does a query that has worked with the first row of an object give the same with the second? */
extern bool mlc_definition_is_same(HeapTuple was, HeapTuple is);

/* The fixed part of an object's row, such as a Form_pg_class; NULL if there is none. */
extern void *mlc_definition_form(MlcWhen when, Oid catalog, Oid oid);

/* Those of the wanted MLC_CHANGED_ bits that hold.  Takes no lock on the relation. */
extern int	mlc_definition_changes(Oid relid, int wanted);

/* Was any trigger of it made, altered or dropped? */
extern bool mlc_definition_triggers_written(Oid relid);

#endif							/* MLC_COMMIT_DEFINITION_H */
