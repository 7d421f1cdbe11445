/*-------------------------------------------------------------------------
 *
 * base/utf8.h
 *	  Converts between the database's encoding and the UTF-8 that Redis holds.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_BASE_UTF8_H
#define MLC_BASE_UTF8_H

#include "postgres.h"

/* False in a UTF8 database, where the functions below only copy. */
extern bool mlc_utf8_converts;

/* Looks up the conversions.  Needs a transaction; later calls do nothing. */
extern void mlc_utf8_prepare(void);

/*
 * These three neither allocate nor throw.  They return the length of the
 * result in bytes, and only measure it when "out" is NULL.
 */
extern size_t mlc_utf8_encode(const char *text, size_t len, char *out);
extern size_t mlc_utf8_decode(const char *utf8, size_t len, char *out);

static inline size_t
mlc_utf8_length(const char *text, size_t len)
{
	return unlikely(mlc_utf8_converts) ? mlc_utf8_encode(text, len, NULL) : len;
}

/*
 * Folds the UTF-8 form of a text into a hash, a piece at a time.  Neither
 * allocates nor throws.
 */
typedef uint32 (*MlcUtf8Fold) (uint32 hash, const char *piece, size_t len);
extern uint32 mlc_utf8_fold(MlcUtf8Fold fold, uint32 hash, const char *text,
							size_t len);

/* Applies a test to the UTF-8 forms of two texts.  Allocates meanwhile. */
typedef bool (*MlcUtf8Test) (const char *a, size_t alen, const char *b, size_t blen);
extern bool mlc_utf8_test(MlcUtf8Test test, const char *a, size_t alen,
						  const char *b, size_t blen);

#endif							/* MLC_BASE_UTF8_H */
