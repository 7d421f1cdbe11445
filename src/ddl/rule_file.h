/*-------------------------------------------------------------------------
 *
 * ddl/rule_file.h
 *	  Reads, checks and compares the entries of a file of rules.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DDL_RULE_FILE_H
#define MLC_DDL_RULE_FILE_H

#include "postgres.h"

#include "model/rule.h"
#include "nodes/pg_list.h"
#include "utils/jsonb.h"

/* The arguments of attach() and attach_query(), in the order of their names. */
typedef enum MlcEntryField
{
	MLC_ENTRY_ACTION,
	MLC_ENTRY_CAPTURE,
	MLC_ENTRY_COLUMNS,
	MLC_ENTRY_CONFIRMED,		/* no argument: "true", or NULL */
	MLC_ENTRY_CONSISTENCY,
	MLC_ENTRY_FILTER,
	MLC_ENTRY_KEY,
	MLC_ENTRY_LOADER,
	MLC_ENTRY_MERGE,
	MLC_ENTRY_NEGATIVE_TTL,
	MLC_ENTRY_ON_UNREACHABLE,
	MLC_ENTRY_QUERY,
	MLC_ENTRY_READS,
	MLC_ENTRY_RELATION,
	MLC_ENTRY_SEARCH_PATH,		/* no argument: it is set for the call */
	MLC_ENTRY_SERVERS,
	MLC_ENTRY_SHAPE,
	MLC_ENTRY_STALE,
	MLC_ENTRY_TAG,
	MLC_ENTRY_TTL,
	MLC_ENTRY_FIELDS
} MlcEntryField;

typedef struct MlcFileEntry
{
	int			number;			/* from 1; 0 for a stored rule */
	Oid			relid;			/* the table, or the view of a stored query */
	int32		rule;			/* the id of a stored rule */
	const char *table_name;		/* as it is written; NULL for a query */
	const char *identity;		/* the same for two entries of one rule */
	const char *pattern;		/* the same for rules that share their keys */
	MlcTemplate *template;		/* without types; NULL for a tag or an invalid
								 * key */
	const char *sample_key;		/* its key for values that no literal is
								 * likely to have, or NULL */
	const char *field;			/* the one being read or checked, or NULL */

	/* As the argument's type reads it, or its default, which may be NULL. */
	const char *values[MLC_ENTRY_FIELDS];

	/* One spelling for all values that mean the same. */
	const char *canonical[MLC_ENTRY_FIELDS];

	/* The strings of an array.  Tables are given by their Oids. */
	List	   *elements[MLC_ENTRY_FIELDS];
} MlcFileEntry;

/* The key or the tag. */
static inline const char *
mlc_rule_file_name(const MlcFileEntry *entry)
{
	return entry->values[entry->values[MLC_ENTRY_KEY] ? MLC_ENTRY_KEY : MLC_ENTRY_TAG];
}

/* Does it say itself what its keys hold? */
static inline bool
mlc_rule_file_has_loader(const MlcFileEntry *entry)
{
	return entry->values[MLC_ENTRY_LOADER] || entry->values[MLC_ENTRY_QUERY];
}

extern const char *mlc_rule_file_field_name(MlcEntryField field);

/* The identity of an entry with this table, and this key or tag. */
extern char *mlc_rule_file_identity(Oid relid, bool by_tag, const char *name);

/* Reads one entry, and finds its tables by the current search_path.  Raises 22023 if it is no rule. */
extern MlcFileEntry *mlc_rule_file_read(JsonbValue *object, int number);

/* Do an entry of a file and its stored rule differ in this field? */
extern bool mlc_rule_file_differs(const MlcFileEntry *entry, const MlcFileEntry *stored, MlcEntryField field);

/*
 * Raises those errors of attaching that are due to the entry alone, and names the field where it can.
 * former is the rule that is to be altered, or NULL.  Returns the rule as it would be.  Keeps no lock.
 */
extern MlcRule *mlc_rule_file_check(MlcFileEntry *entry, const MlcRule *former);

/* The Oid of the entry's table, or those of its query's.  Raises the errors of an invalid query.  Keeps no lock. */
extern List *mlc_rule_file_tables(MlcFileEntry *entry);

/* Raises 40001 if the name of the entry's table has come to mean another table. */
extern void mlc_rule_file_check_table(const MlcFileEntry *entry);

/*
 * Runs work under the entry's search_path, and with its template confirmed if it says so.  An error's
 * message gets the entry and its current field in front.
 */
extern void mlc_rule_file_run(MlcFileEntry *entry, void (*work) (void *), void *arg);

#endif							/* MLC_DDL_RULE_FILE_H */
