/*-------------------------------------------------------------------------
 *
 * analysis/literals.h
 *	  What the parser has frozen into the constants of a query.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_ANALYSIS_LITERALS_H
#define MLC_ANALYSIS_LITERALS_H

#include "postgres.h"

#include "nodes/parsenodes.h"

#define MLC_LITERAL_CLOCK 0x01	/* such as 'now' */
#define MLC_LITERAL_ZONED 0x02	/* it may have been read in the session's time
								 * zone */
#define MLC_LITERAL_NAMING 0x04 /* it was looked up in the catalogs, as a
								 * regclass is */
#define MLC_LITERAL_FORMATTED 0x08	/* other formats may have given another
									 * tree */
#define MLC_LITERAL_CHECKED 0x80	/* by a domain's CHECK that is not
									 * immutable */

/* These bits, for a query that was analyzed from this text.  Those of its views do not count. */
extern int	mlc_literals_of(Query *query, const char *text);

#endif							/* MLC_ANALYSIS_LITERALS_H */
