/*-------------------------------------------------------------------------
 *
 * delivery/remote/lookup.h
 *	  Reads the rows of keys from the primary behind a foreign table, for compare().
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_REMOTE_LOOKUP_H
#define MLC_REMOTE_LOOKUP_H

#include "postgres.h"

#include "delivery/remote/login.h"
#include "model/rule.h"
#include "nodes/bitmapset.h"

/* The table behind a foreign table, as the current role's login finds it.  Column numbers are the local ones. */
typedef struct MlcRemoteTable
{
	MlcLogin   *conn;
	bool		is_restrained;	/* a lookup has 30 s, and needs an index or a
								 * small table */
	bool		has_xmin;
	bool		hides_rows;		/* row security applies */
	bool		is_key_unique;	/* an index gives the rule's keys one row at
								 * most */
	Bitmapset  *readable;
	Bitmapset  *key;			/* the primary key, less
								 * FirstLowInvalidHeapAttributeNumber */
} MlcRemoteTable;

typedef struct MlcRemoteLookup MlcRemoteLookup;

/* What the primary has for one key. */
typedef struct MlcRemoteRow
{
	int			count;			/* of its rows, up to 2; or -1: unknown */
	TransactionId xmin;			/* 0 if the role cannot read it */
	const char *payload;
} MlcRemoteRow;

/*
 * Connects with the current role's user mapping.  The rule's table must be locked.  Returns NULL unless
 * it is a table of postgres_fdw whose mapping has a password or needs none.  The connection ends with
 * the current memory context.
 */
extern MlcRemoteTable *mlc_remote_table_open(const MlcRule *rule, bool is_restrained);

/*
 * If the server is a standby, waits until it has replayed what it has received by now.  Returns
 * false if that takes 20 s, or if it receives nothing from a primary.
 */
extern bool mlc_remote_table_await_replay(MlcRemoteTable *table);

/*
 * For the columns of a rule's template.  payload is an expression on a row r.  is_exact says that equal
 * values have equal texts.  Raises 55000 if the table is restrained and not small, and no index finds a key's rows.
 */
extern MlcRemoteLookup *mlc_remote_lookup_open(MlcRemoteTable *table, const MlcRule *rule, const char *payload, bool is_exact);

/* Each key is an array with the texts of its columns.  Returns an array in their order. */
extern MlcRemoteRow *mlc_remote_lookup_rows(MlcRemoteLookup *lookup, const List *keys);

/* Sets counts[i] for each such key that has rows, unless a policy may hide some.  A count may stop at limit. */
extern void mlc_remote_lookup_count(MlcRemoteLookup *lookup, const List *keys, int64 limit, int64 *counts);

#endif							/* MLC_REMOTE_LOOKUP_H */
