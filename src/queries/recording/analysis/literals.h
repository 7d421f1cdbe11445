/*-------------------------------------------------------------------------
 *
 * queries/recording/analysis/literals.h
 *	  What the parser has frozen into the constants of a query.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_ANALYSIS_LITERALS_H
#define MLC_ANALYSIS_LITERALS_H

#include "postgres.h"

#include "nodes/parsenodes.h"

/*
 * What a literal may depend on.  Plan notes keep these in one word with
 * MLC_CLOSURE_ bits.
 */
#define MLC_LITERAL_CLOCK 0x01	/* the clock, as 'now' does */
#define MLC_LITERAL_ZONED 0x02	/* the session's time zone */
#define MLC_LITERAL_NAMING 0x04 /* the catalogs, as a regclass does */
#define MLC_LITERAL_FORMATTED 0x08	/* settings such as DateStyle */
#define MLC_LITERAL_CHECKED 0x80	/* a domain's CHECK that is not immutable */

/*
 * Returns the MLC_LITERAL_ bits of a query that was analyzed from this text, which
 * must not be NULL.  The literals in the query's views do not count.
 */
extern int	mlc_literals_of(Query *query, const char *text);

#endif							/* MLC_ANALYSIS_LITERALS_H */
