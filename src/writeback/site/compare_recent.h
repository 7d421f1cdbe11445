/*-------------------------------------------------------------------------
 *
 * writeback/site/compare_recent.h
 *	  What this site has done to a table beyond a cut.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_SITE_COMPARE_RECENT_H
#define MLC_SITE_COMPARE_RECENT_H

#include "postgres.h"

#include "writeback/site/row.h"
#include "utils/hsearch.h"

typedef struct MlcRecentCell
{
	AttrNumber	attnum;
	char	   *added;			/* NULL: nothing */
	bool		doubtful;		/* that cannot be taken back exactly */
	bool		assigned;
} MlcRecentCell;

typedef struct MlcRecentRow
{
	uint64		hash;
	StringInfo	key;
	bool		replaced;		/* it was inserted, deleted or restated */
	List	   *cells;
} MlcRecentRow;

typedef struct MlcRecent
{
	MemoryContext context;
	HTAB	   *rows;			/* MlcRecentRow by hash */
	uint64		seed;
} MlcRecent;

/* The same on every machine and in every release. */
extern uint64 mlc_recent_hash(uint64 seed, const char *bytes, size_t length);

/*
 * Reads with the active snapshot, and needs SPI.  The cut is a vector as JSON.  Raises
 * 55000 if this site is not there yet, or no longer has the batches beyond it.
 */
extern MlcRecent *mlc_recent_read(MlcSiteTable *table, const char *cut, uint64 seed);

/* Neither returns NULL: what was not written has no flags and no amount. */
extern const MlcRecentRow *mlc_recent_row(const MlcRecent *recent, const StringInfoData *key);
extern const MlcRecentCell *mlc_recent_cell(const MlcRecentRow *row, const MlcSiteColumn *column);

/* What a sum was at the cut, in one spelling.  *exact is false if that is a guess. */
extern const char *mlc_recent_undo(const MlcRecentCell *cell, const MlcSiteColumn *column,
								   const char *value, bool *exact);

#endif							/* MLC_SITE_COMPARE_RECENT_H */
