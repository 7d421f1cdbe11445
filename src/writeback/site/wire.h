/*-------------------------------------------------------------------------
 *
 * writeback/site/wire.h
 *	  Changes as they travel between sites.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_SITE_WIRE_H
#define MLC_SITE_WIRE_H

#include "postgres.h"

#include "writeback/site/change.h"

/* A batch that is being written or read.  It begins zeroed but for context. */
typedef struct MlcSiteWire
{
	MemoryContext context;		/* lasts for all parts */
	List	   *directory;
	StringInfoData part;
	int64		stamp;			/* the last one in the part */
	bool		strict;			/* it asks for an audit only if the types
								 * agree */

	/* when reading */
	bool		retyped;		/* the sender has another type for a column */
	bool		rekeyed;		/* the sender has a former key of a table */
	List	   *strays;			/* changes of the last part whose rows were
								 * not found by that */
} MlcSiteWire;

extern void mlc_site_wire_put(MlcSiteWire *wire, const MlcSiteChange *change);

/* Returns what has been put, compressed, and begins the next part. */
extern StringInfo mlc_site_wire_end_part(MlcSiteWire *wire);

/* The names of the tables and columns that the parts refer to. */
extern StringInfo mlc_site_wire_directory(const MlcSiteWire *wire);

/* Finds those tables here.  Returns NULL, or why the batch must wait. */
extern const char *mlc_site_wire_open(MlcSiteWire *wire, StringInfo directory);

/* The changes of a part, fitted to our types and keys.  Dropped tables and columns are left out. */
extern List *mlc_site_wire_read(MlcSiteWire *wire, StringInfo part);

#endif							/* MLC_SITE_WIRE_H */
