/*-------------------------------------------------------------------------
 *
 * queries/shared/query_text.h
 *	  The text of a statement without its comments, and without its literals.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_QUERIES_SHARED_QUERY_TEXT_H
#define MLC_QUERIES_SHARED_QUERY_TEXT_H

#include "postgres.h"

#include "base/compat.h"
#include "model/siphash.h"
#include "parser/parser.h"

/* A part of a string that ends with a zero byte, at "end" or later. */
typedef struct MlcText
{
	const char *start;
	const char *end;			/* just past the last byte */
} MlcText;

/* What a backslash in a string without a prefix has meant in this session; a bit mask. */
#define MLC_BACKSLASH_PLAIN 1
#define MLC_BACKSLASH_ESCAPES 2
extern int	mlc_text_backslashes;

/* Notes what backslashes mean now.  Call this for each statement that the session parses. */
static inline void
mlc_text_parsed(void)
{
	if (MLC_STRINGS_HAVE_ESCAPES)
		mlc_text_backslashes |= MLC_BACKSLASH_ESCAPES;
	else
		mlc_text_backslashes |= MLC_BACKSLASH_PLAIN;
}

/* Returns one statement of "source", by its stmt_location and stmt_len.  Nothing is copied. */
extern MlcText mlc_text_of(const char *source, int location, int len);

/* Adds the text to a hash, without comments and without blanks that separate nothing. */
extern void mlc_text_hash(MlcText text, MlcSipHash *hash);

/* A cheap hash that is the same for texts that differ only in comments and literals. */
extern uint64 mlc_text_shape(MlcText text);

/*
 * Writes the start of the text as a string of at most "size" bytes.  Comments
 * and hints are left out, and each literal, which may be a secret, becomes a
 * question mark.  The text need not be SQL.
 */
extern void mlc_text_mask(MlcText text, char *out, int size);

#endif							/* MLC_QUERIES_SHARED_QUERY_TEXT_H */
