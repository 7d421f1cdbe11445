/*-------------------------------------------------------------------------
 *
 * writeback/site/state.h
 *	  What this database knows of itself as a site, and vectors.
 *
 * Everything here needs a transaction.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_SITE_STATE_H
#define MLC_SITE_STATE_H

#include "postgres.h"

#include "executor/spi.h"
#include "writeback/merge/table.h"

/* An element of a vector: a site's batches up to this number. */
typedef struct MlcSiteCount
{
	const char *site;
	int64		number;
} MlcSiteCount;

typedef struct MlcSiteSelf
{
	const char *id;
	bool		is_copy;		/* it was restored here and has no name yet */
	bool		takes_part;		/* it has neither left nor been given up */
	bool		must_speak;		/* a batch is due even without changes */
	int64		next;			/* the number of its next batch */
} MlcSiteSelf;

/* Is this database a site, or a copy of one?  Needs no SPI, and works beside outdated SQL objects. */
extern bool mlc_site_exists(void);

/*
 * Is it a restored site that has no name yet?  Its queue then holds changes that the
 * original applies, too.  Needs no SPI.
 */
extern bool mlc_site_is_copy(void);

/* Has it been given up or removed, and is no copy?  Needs no SPI. */
extern bool mlc_site_is_given_up(void);

/* A number that differs between a database and its restored dump. */
extern int64 mlc_site_place(void);

/* Whoever seals, applies or changes the list of sites holds this lock. */
extern void mlc_site_lock(void);

/* False: this is no site.  Needs SPI. */
extern bool mlc_site_self(MlcSiteSelf *self);

/*
 * Runs a constant query with a new snapshot, and keeps its plan.  Each letter of
 * types stands for one argument: t a string or NULL, i an int64, b a StringInfo.
 */
extern SPITupleTable *mlc_site_query(const char *query, const char *types,...);

/* A field of a result, counted from 0; NULL gives 0. */
extern Datum mlc_site_field(SPITupleTable *result, uint64 row, int column);
extern char *mlc_site_text(SPITupleTable *result, uint64 row, int column);

/* Turns a jsonb object into a list of MlcSiteCount. */
extern List *mlc_site_vector(Datum jsonb);
extern int64 mlc_site_count(const List *vector, const char *site);

/*
 * Runs work in a subtransaction, and returns its error or NULL.  Errors that say
 * nothing about the data, such as a lock timeout or a full disk, are thrown on.
 */
extern ErrorData *mlc_site_attempt(void (*work) (void *), void *argument);

/* MLC_FAULT(), but a wait there outlasts lock_timeout. */
extern void mlc_site_fault(const char *name);

#endif							/* MLC_SITE_STATE_H */
