/*-------------------------------------------------------------------------
 *
 * queries/shared/samples.h
 *	  The latest loads of mlcache.query() and of the result cache, kept for audits.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_QUERIES_SHARED_SAMPLES_H
#define MLC_QUERIES_SHARED_SAMPLES_H

#include "postgres.h"

#include "lib/stringinfo.h"

#define MLC_SAMPLE_MAX (64 * 1024)	/* bytes */

typedef enum MlcSampleKind
{
	MLC_SAMPLE_QUERY,
	MLC_SAMPLE_STATEMENT
} MlcSampleKind;

/* From _PG_init only. */
extern void mlc_samples_init(void);

/*
 * Keeps a sample of this database under a hash of its key, in place of the
 * oldest ones.  One that is too long is left out.
 */
extern void mlc_samples_keep(MlcSampleKind kind, uint64 hash, const StringInfoData *sample);

/* Appends the next sample of this database; *cursor begins at 0.  False at the end. */
extern bool mlc_samples_next(MlcSampleKind kind, int *cursor, StringInfo sample);

#endif							/* MLC_QUERIES_SHARED_SAMPLES_H */
