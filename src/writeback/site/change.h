/*-------------------------------------------------------------------------
 *
 * writeback/site/change.h
 *	  What a batch does to a row.
 *
 * The numbers of both enums are stored and sent, so they never change.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_SITE_CHANGE_H
#define MLC_SITE_CHANGE_H

#include "postgres.h"

#include "writeback/site/table.h"

typedef enum MlcSiteKind
{
	MLC_SITE_UPDATE,
	MLC_SITE_UPSERT,			/* an update that makes the row if need be */
	MLC_SITE_INSERT,			/* a new row, in place of any with its key */
	MLC_SITE_DELETE,

	/* The rest say what a row holds; see writeback/site/restate.c. */
	MLC_SITE_COLUMNS,			/* some of its values */
	MLC_SITE_PRESENT,			/* all of them */
	MLC_SITE_ABSENT
} MlcSiteKind;

typedef enum MlcSiteVerb
{
	MLC_SITE_SET,
	MLC_SITE_ADD,
	MLC_SITE_BASE,				/* what the sum of an upserted row began with */
	MLC_SITE_SPELL,				/* how to spell a sum if it has this value */
	MLC_SITE_GREATEST,
	MLC_SITE_LEAST,
	MLC_SITE_UNION
} MlcSiteVerb;

/* What a change does to one column. */
typedef struct MlcSiteStep
{
	const char *name;
	MlcSiteColumn *column;		/* NULL: this site does not have it yet */
	MlcSiteVerb verb;
	int64		stamp;			/* 0: none, or a default that yields to all */
	const char *value;
} MlcSiteStep;

/* All that a batch does to one row. */
typedef struct MlcSiteChange
{
	MlcSiteTable *table;
	StringInfo	key;			/* a string of site/bytes for each column */
	MlcSiteKind kind;
	int64		stamp;
	List	   *steps;
	const char *former_key;		/* as text, if writeback/site/rekey.c has
								 * found no row for it */
} MlcSiteChange;

extern void mlc_site_change_add_step(MlcSiteChange *change, MlcSiteColumn *column, MlcSiteVerb verb, int64 stamp, const char *value);

/* Copies a change into the current context. */
extern MlcSiteChange *mlc_site_change_copy(const MlcSiteChange *change);

#endif							/* MLC_SITE_CHANGE_H */
