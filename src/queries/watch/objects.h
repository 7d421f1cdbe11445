/*-------------------------------------------------------------------------
 *
 * queries/watch/objects.h
 *	  Names the functions, types and schemas that a transaction has changed.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_QUERIES_WATCH_OBJECTS_H
#define MLC_QUERIES_WATCH_OBJECTS_H

#include "postgres.h"

#include "catalog/pg_class.h"
#include "storage/sinval.h"

/* From the object access hook: an object is made, altered or dropped. */
extern void mlc_objects_note(Oid catalog, Oid object);

/* Forgets the notes when a transaction ends. */
extern void mlc_objects_forget(void);

/* Names what these messages of the transaction are about.  Needs mlc_definition_begin(). */
extern void mlc_objects_name(const SharedInvalidationMessage *messages, int count, bool prepare, bool watching);

/* After that: names the row type of a relation whose columns have changed. */
extern void mlc_objects_name_row_type(Form_pg_class relation);

/* The commit is to remove all read sets. */
extern void mlc_objects_void_all(void);

#endif							/* MLC_QUERIES_WATCH_OBJECTS_H */
