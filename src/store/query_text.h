/*-------------------------------------------------------------------------
 *
 * store/query_text.h
 *	  The text of a statement without its comments, and without its literals.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_STORE_QUERY_TEXT_H
#define MLC_STORE_QUERY_TEXT_H

#include "postgres.h"

#include "base/compat.h"
#include "model/siphash.h"
#include "parser/parser.h"

typedef struct MlcText
{
	const char *start;
	const char *end;
} MlcText;

/* What a backslash in a string without a prefix has meant in this session; a bit mask. */
#define MLC_BACKSLASH_PLAIN 1
#define MLC_BACKSLASH_ESCAPES 2
extern int	mlc_text_backslashes;

/* To be called for each statement that the session has parsed. */
#define mlc_text_parsed() (mlc_text_backslashes |= MLC_STRINGS_HAVE_ESCAPES ? MLC_BACKSLASH_ESCAPES : MLC_BACKSLASH_PLAIN)

/* One statement of what the client has sent, by its stmt_location and stmt_len. */
extern MlcText mlc_text_of(const char *source, int location, int len);

/* Adds all but its comments and the blanks that separate nothing. */
extern void mlc_text_hash(MlcText text, MlcSipHash *hash);

/* A cheap hash that is the same for texts that differ only in comments and literals. */
extern uint64 mlc_text_shape(MlcText text);

/* Writes its beginning with a question mark for each literal, which may be a secret. */
extern void mlc_text_mask(MlcText text, char *out, int size);

#endif							/* MLC_STORE_QUERY_TEXT_H */
