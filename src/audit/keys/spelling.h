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

/* A rule's template, prepared for comparisons. */
typedef struct MlcSpelling MlcSpelling;

extern MlcSpelling *mlc_spelling_prepare(const MlcRule *rule);

/*
 * If the name differs from a key of the template only in its prefix, in punctuation, in case or
 * by one typo, returns that key.  *of_prefix then tells whether the prefix differs.
 */
extern char *mlc_spelling_correct(MlcSpelling *spelling, const char *name, bool *of_prefix);

#endif							/* MLC_AUDIT_SPELLING_H */
