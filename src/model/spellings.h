/*-------------------------------------------------------------------------
 *
 * model/spellings.h
 *	  The usual spellings of a value in the key of an application.
 *
 * All of this concerns verbatim templates only.  In other keys a value has one spelling.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_MODEL_SPELLINGS_H
#define MLC_MODEL_SPELLINGS_H

#include "model/keytemplate.h"

#define MLC_SPELLINGS_MAX 6		/* of one value */

/* The values of one kind have corresponding spellings. */
typedef enum MlcSpellKind
{
	MLC_SPELL_PLAIN,
	MLC_SPELL_NULL,
	MLC_SPELL_BOOLEAN,
	MLC_SPELL_PADDED,
	MLC_SPELL_DECIMAL
} MlcSpellKind;

/* The spellings of one value. */
typedef struct MlcSpelledValue
{
	MlcSpellKind kind;
	int			count;
	const char *texts[MLC_SPELLINGS_MAX];
} MlcSpelledValue;

/* Goes through the ways to spell the values of one row. */
typedef struct MlcSpellings
{
	const char *current[MLC_KEY_MAX_COLUMNS];	/* one way, by column */

	/* The rest is private. */
	int			ncolumns;
	MlcSpelledValue values[MLC_KEY_MAX_COLUMNS];
	bool		by_kind;		/* values of one kind share a choice */
	int			choices[MLC_KEY_MAX_COLUMNS];	/* by column, or by kind */
} MlcSpellings;

/*
 * Sets "current" to the first way.  values are as PostgreSQL prints them, and NULL for SQL NULL.
 * Each way gives keys_a_way keys, by the template's lists.  Allocates in the current context for a
 * char(n) or a numeric.
 */
extern void mlc_spellings_begin(MlcSpellings *spellings, const MlcTemplate *template, const char *const *values,
								int keys_a_way);

/* Sets it to the next way.  False if there is none. */
extern bool mlc_spellings_next(MlcSpellings *spellings);

/* No row has more ways than this. */
extern int	mlc_spellings_most_ways(const MlcTemplate *template);

/* May this text of a key stand for a NULL in the column? */
extern bool mlc_spellings_is_null(const MlcTemplate *template, int column, const char *text, size_t len);

/* "t" or "f" if the column is a boolean and the text spells that value, or else NULL. */
extern const char *mlc_spellings_boolean(const MlcTemplate *template, int column, const char *text, size_t len);

#endif							/* MLC_MODEL_SPELLINGS_H */
