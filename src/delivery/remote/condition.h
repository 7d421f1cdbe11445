/*-------------------------------------------------------------------------
 *
 * delivery/remote/condition.h
 *	  The condition by which a primary finds the rows of a key.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_REMOTE_CONDITION_H
#define MLC_REMOTE_CONDITION_H

#include "postgres.h"

#include "delivery/remote/tables.h"

/*
 * Each key is an array with the texts of its columns.  Returns the keys from..to-1 as an item k of FROM.
 * Its column1 is a key's place in the list, and column2, column3 and so on are the texts.
 */
extern char *mlc_remote_keys(const MlcFollowed *followed, const List *keys, int from, int to);

/* Reads a column1 that has come back.  Raises 08P01 if it was not among those sent. */
extern int	mlc_remote_key_number(const char *text, int from, int to);

/*
 * Returns SQL that joins a row r of the table with such a row k.
 * is_exact says that equal values have equal texts.  It may ask the primary.
 */
extern char *mlc_remote_condition(MlcLogin *conn, const MlcFollowed *followed, bool is_exact);

/*
 * Would the primary answer this query through its indexes, without reading much more than a key's rows?
 * columns has the names of the key's columns, as literals with commas between them.
 */
extern bool mlc_remote_is_indexed(MlcLogin *conn, const char *query, const char *table, const char *columns);

#endif							/* MLC_REMOTE_CONDITION_H */
