/*-------------------------------------------------------------------------
 *
 * model/keytemplate.h
 *	  A parsed key template, and its limits.  model/key.h explains templates.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_MODEL_KEYTEMPLATE_H
#define MLC_MODEL_KEYTEMPLATE_H

#ifndef FRONTEND
#include "postgres.h"
#else
#include "postgres_fe.h"
#endif

#define MLC_KEY_MAX_COLUMNS 16
#define MLC_KEY_MAX_VARIANTS 64 /* keys that lists make of one row */
#define MLC_KEY_MAX_LEN 65535	/* bytes in a rendered key */
#define MLC_KEY_MAX_WIDE (16 * 1024 * 1024) /* in one of a wide template */
#define MLC_KEY_MAX_LITERAL 1024	/* bytes of literal text in a template */
#define MLC_KEY_MAX_TEMPLATE 8192	/* bytes in a template's text */

typedef struct MlcKeyPart
{
	bool		is_column;
	const char *text;			/* literal, or the column's name */
	int			len;
	int			column;			/* index into columns, when is_column; lists
								 * count as columns here */
	int			stop;			/* literal: offset of the first byte that a
								 * value never shows, or -1 */
} MlcKeyPart;

/* Which texts a column can put into a key. */
typedef enum MlcKeyType
{
	MLC_KEY_TEXT,				/* any; stands for all other types too */
	MLC_KEY_INT2,
	MLC_KEY_INT4,
	MLC_KEY_INT8,
	MLC_KEY_UUID,
	MLC_KEY_BOOL,
	MLC_KEY_DATE,
	MLC_KEY_LIST				/* no column: one of the words of its name */
} MlcKeyType;

typedef struct MlcTemplate
{
	int			nparts;
	MlcKeyPart *parts;
	int			ncolumns;		/* distinct columns, in order of appearance */
	int			nlists;			/* they follow those in columns and types */
	const char *columns[MLC_KEY_MAX_COLUMNS];
	bool		tagged;			/* its keys have a hash tag of their own */
	bool		check;			/* values decide whether there is a key */
	bool		wide;			/* set by the caller: its keys only carry
								 * values to a way back */
	bool		unseparated;	/* only types can tell where a value ends */

	/* These are set by the caller, too. */
	bool		verbatim;
	bool		untyped;		/* the types of its columns are not known */
	MlcKeyType	types[MLC_KEY_MAX_COLUMNS];

	/* So are these, which have a bit for each column of a verbatim template. */
	uint32		nullable;
	uint32		padded;			/* a char(n) */
	uint32 decimal;				/* a numeric */
} MlcTemplate;

#endif							/* MLC_MODEL_KEYTEMPLATE_H */
