/*-------------------------------------------------------------------------
 *
 * audit/keys/spelling.h
 *	  Recognizes a template that is spelled nearly like the keys in Redis.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_AUDIT_SPELLING_H
#define MLC_AUDIT_SPELLING_H

#include "postgres.h"

#include "model/rule.h"

/* Text in a template that stands for a value elsewhere, or is invisible, and is literal here. */
typedef struct MlcPlaceholder
{
	const char *text;			/* the first of them, such as "*" or "#{" */
	const char *kind;			/* what it is elsewhere, with its article */
	MlcTemplate *meant;			/* the template with a column for each, or
								 * NULL */
} MlcPlaceholder;

/* Returns the placeholder of a rule's template, or NULL if it seems to have none. */
extern MlcPlaceholder *mlc_spelling_placeholder(const MlcRule *rule);

/* A rule's template, prepared for comparisons. */
typedef struct MlcSpelling MlcSpelling;

extern MlcSpelling *mlc_spelling_prepare(const MlcRule *rule);

/*
 * If the name differs from a key of the template only in its prefix, in punctuation, in case or
 * by one typo, returns that key.  *of_prefix then tells whether the prefix differs.
 */
extern char *mlc_spelling_correct(MlcSpelling *spelling, const char *name, bool *of_prefix);

#endif							/* MLC_AUDIT_SPELLING_H */
