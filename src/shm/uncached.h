/*-------------------------------------------------------------------------
 *
 * shm/uncached.h
 *	  The finding "value not cached": keys whose values had to be left out.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_SHM_UNCACHED_H
#define MLC_SHM_UNCACHED_H

#include "postgres.h"

#include "datatype/timestamp.h"
#include "model/key.h"

/* Keys are known by so many bytes, less one. */
#define MLC_UNCACHED_KEY 256

/* The reason is made of sentences.  With NULL advice the usual one is given. */
extern void mlc_uncached_report(const char *key, uint32 keylen,
								const char *reason, const char *advice);

/* The same for a row of "replicate" that nobody is going to load. */
extern void mlc_uncached_report_unloaded(const char *key, uint32 keylen);

/* The reason to give for an error, in the current context. */
extern char *mlc_uncached_explain(const ErrorData *error);

/* May there be anything to clear?  Takes no lock. */
extern bool mlc_uncached_any(void);

/* A key, or every key of a template, has changed and gets another chance. */
extern void mlc_uncached_clear(const char *key, uint32 keylen);
extern void mlc_uncached_clear_template(const MlcTemplate *template);

/* All rows of a template were loaded, beginning at that time.  Other reasons stay. */
extern void mlc_uncached_clear_unloaded(const MlcTemplate *template, TimestampTz began_at);

#endif							/* MLC_SHM_UNCACHED_H */
