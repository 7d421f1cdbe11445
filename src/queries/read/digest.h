/*-------------------------------------------------------------------------
 *
 * queries/read/digest.h
 *	  The hash in the key of a cached result: who asked, and for what.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_QUERIES_READ_DIGEST_H
#define MLC_QUERIES_READ_DIGEST_H

#include "postgres.h"

#include "lib/stringinfo.h"
#include "rule/uses.h"
#include "utils/guc_tables.h"

#define MLC_DIGEST_BYTES 16

/* Appends one part, in a way that keeps it apart from the next.  text may be NULL. */
extern void mlc_digest_put(StringInfo out, const void *data, int len);
extern void mlc_digest_put_text(StringInfo out, const char *text);
extern void mlc_digest_put_setting(StringInfo out, const struct config_generic *setting);

/* The digest of the present values of mlc_keyed_settings().  Good until the next call. */
extern const uint8 *mlc_digest_formats(void);

/* Appends the database, both roles, and that digest. */
extern void mlc_digest_put_reader(StringInfo out);

/*
 * Appends what a query uses, and all that it is expected to read of its session.  Returns the
 * latter as a scope, which is NIL if the reader's part of the key holds it all.
 */
extern List *mlc_digest_put_uses(StringInfo out, const MlcUses *uses);

/* The first bytes of the SHA-256 of all parts. */
extern void mlc_digest_finish(const StringInfoData *parts, uint8 digest[MLC_DIGEST_BYTES]);

#endif							/* MLC_QUERIES_READ_DIGEST_H */
