/*-------------------------------------------------------------------------
 *
 * writeback/site/compare.h
 *	  Compares a shared table with the other sites, and mends it.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_SITE_COMPARE_H
#define MLC_SITE_COMPARE_H

#include "postgres.h"

#include "writeback/site/compare_message.h"

/* A row that differs at another site, or a site that was not compared. */
typedef struct MlcDifference
{
	const char *site;			/* its name */
	const char *class;			/* see docs/sites.md */
	const char *key;			/* NULL: it is about the whole site */
	List	   *columns;		/* names */
	bool		mended;
	const char *detail;			/* or NULL */
} MlcDifference;

typedef struct MlcComparison
{
	Oid			relid;
	bool		repair;
	bool		after_migration;	/* only sites with the same types are
									 * compared */
	int			timeout;		/* ms for an answer, beside the time to scan */
	void		(*report) (const MlcDifference *difference, void *argument);
	void	   *argument;

	/* the result */
	int64		rows;			/* at this site */
	int			sites;			/* others that were compared */
	int64		unsettled;		/* rows that were always being replaced */
} MlcComparison;

/*
 * Needs a worker begun by mlc_message_connect(), outside a transaction.  It also keeps
 * the outcome in mlcache.site_audits.
 */
extern void mlc_compare(MlcComparison *comparison);

#endif							/* MLC_SITE_COMPARE_H */
