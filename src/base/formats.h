/*-------------------------------------------------------------------------
 *
 * base/formats.h
 *	  The settings that PostgreSQL's parser and the input and output of its types read.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_BASE_FORMATS_H
#define MLC_BASE_FORMATS_H

#include "postgres.h"

#define MLC_FORMAT_PARSER 0x01	/* it decides what the text of a query means */
#define MLC_FORMAT_RESULT 0x02	/* functions read it while a query runs */

typedef struct MlcFormat
{
	const char *name;
	int			flags;
	const char *pinned;			/* its value wherever keys and rows are
								 * rendered, or NULL */
} MlcFormat;

/* Up to a name of NULL. */
extern const MlcFormat mlc_formats[];

#define foreach_format(format) for (const MlcFormat *format = mlc_formats; (format)->name; (format)++)	/* NOLINT(bugprone-macro-parentheses) */

/* NULL if the setting is none of them. */
extern const MlcFormat *mlc_formats_find(const char *name);

/* A hash of the session's time zone; and of its other formats that the parser reads, or does not. */
extern uint32 mlc_formats_hash_zone(void);
extern uint32 mlc_formats_hash(bool of_parser);

#endif							/* MLC_BASE_FORMATS_H */
