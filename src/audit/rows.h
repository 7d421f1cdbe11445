/*-------------------------------------------------------------------------
 *
 * audit/rows.h
 *	  Rows of many keys at once, as the rule's loader gives them.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_AUDIT_ROWS_H
#define MLC_AUDIT_ROWS_H

#include "postgres.h"

#include "audit/copy.h"
#include "delivery/remote/lookup.h"
#include "rule/rule.h"

typedef struct MlcRows MlcRows;

/*
 * Begins to read rows of a rule; connects to SPI.  The relation is kept open
 * and locked (ACCESS SHARE) until the transaction ends.  In a transaction.
 */
extern MlcRows *mlc_rows_open(MlcRule *rule);

/* The same where it only matters whether a key has rows, even under a prefix of numbers.  It may get MLC_ROW_MANY. */
extern MlcRows *mlc_rows_open_probe(MlcRule *rule);

/*
 * The same under the caller's own privileges and policies, for a rule that need not be stored.
 * A payload has the texts of the columns that she may read.
 */
extern MlcRows *mlc_rows_open_as_caller(MlcRule *rule);

/*
 * After that, has each load of a foreign table read its primary's latest commits.  Returns NULL where
 * loads go on as before: for other tables, and as mlc_remote_table_open() says.
 */
extern MlcRemoteTable *mlc_rows_use_primary(MlcRows *rows, bool is_restrained);
extern void mlc_rows_close(MlcRows *rows);

/*
 * Begins to read the same table, as the same role, by the named columns of its primary key.
 * Payloads have texts, as above.  It is closed with parent.  Returns NULL if the role may not
 * read those columns, or if their types cannot be looked up.
 */
extern MlcRows *mlc_rows_open_by_id(MlcRows *parent, List *names);

/*
 * Has these columns read in full from now on.  Call it before a load by id.  Returns false if they
 * were read in full already.
 */
extern bool mlc_rows_want(MlcRows *rows, const Bitmapset *attnums);

/*
 * Sets only the row of each copy, with the active snapshot.  ids[i] has the texts of its primary
 * key.  The state is FOREIGN if the types refuse them, and UNKNOWN if a policy may hide the row.
 */
extern void mlc_rows_load_by_id(MlcRows *rows, char **const *ids, MlcCopy *copies, int n);

/*
 * Reads the rows of those copies that need one, with the active snapshot.
 * Payloads are good until the next call.  Raises what the loader raises.
 */
extern void mlc_rows_load(MlcRows *rows, MlcCopy *copies, int n);

/*
 * Counts the rows of keys, with the active snapshot.  Each key is an array with the texts of the
 * template's columns.  None may be NULL.  A count may stop at limit, and is 0 if a policy may
 * hide rows.  Returns an array in the current context.
 */
extern int64 *mlc_rows_count(MlcRows *rows, const List *keys, int64 limit);

/* Can anybody say what the keys of the rule should hold? */
extern bool mlc_rows_are_comparable(MlcRows *rows);

/* As RelationGetIndexAttrBitmap() gives it. */
extern Bitmapset *mlc_rows_primary_key(MlcRows *rows);

/* Does a unique index give each key one row at most? */
extern bool mlc_rows_are_unique(MlcRows *rows);

/* Can a key's rows be found without reading the table, by an index that begins with a column of the key? */
extern bool mlc_rows_are_indexed(MlcRows *rows);

/* Do equal values of the key's columns have equal texts? */
extern bool mlc_rows_have_exact_keys(MlcRows *rows);

/*
 * May the table be walked over, row by row?  Where the row is what is cached.
 * And how many rows it has, about.
 */
extern bool mlc_rows_can_walk(MlcRows *rows);
extern int64 mlc_rows_estimate(MlcRows *rows);

/*
 * Walks over all rows of the table, with the active snapshot: up to max keys
 * with their rows.  What has no key, or is outside the rule's filter, is left
 * out; *more tells whether to go on.  Allocates in the current context.
 */
extern int	mlc_rows_next(MlcRows *rows, MlcCopy *copies, int max, bool *more);

/* A text or a UUID in a key may be the token of a session, so such a key is not for the log. */
extern bool mlc_rows_keys_may_be_secret(const MlcRule *rule);

#endif							/* MLC_AUDIT_ROWS_H */
