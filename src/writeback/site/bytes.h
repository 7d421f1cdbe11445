/*-------------------------------------------------------------------------
 *
 * writeback/site/bytes.h
 *	  Numbers and strings as batches, stamps and the outbox hold them.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_SITE_BYTES_H
#define MLC_SITE_BYTES_H

#include "postgres.h"

#include "lib/stringinfo.h"

/* Set when a string had characters that the database's encoding lacks. */
extern bool mlc_bytes_garbled;

/*
 * Stands for a value that this site cannot hold.  It is known by its address, and
 * keeps that through stamps.  It is never sent or written to a table.
 */
extern const char mlc_bytes_unknown[];

extern void mlc_bytes_put_number(StringInfo out, int64 number);
extern void mlc_bytes_put_string(StringInfo out, const char *string);	/* or NULL */

/* These advance in->cursor, and raise an error at the end of the input. */
extern int64 mlc_bytes_number(StringInfo in);
extern int	mlc_bytes_index(StringInfo in, int limit);	/* 0 to limit - 1 */
extern char *mlc_bytes_string(StringInfo in);
extern char *mlc_bytes_name(StringInfo in); /* never NULL */

/* Copies between bytea and a buffer. */
extern StringInfo mlc_bytes_of(Datum bytes);
extern Datum mlc_bytes_datum(const StringInfoData *buffer);

extern bool mlc_bytes_equal(const StringInfoData *a, const StringInfoData *b);

#endif							/* MLC_SITE_BYTES_H */
