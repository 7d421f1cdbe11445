/*-------------------------------------------------------------------------
 *
 * rule/mention.h
 *	  The names of relations, functions and operators in a body that is a string.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_RULE_MENTION_H
#define MLC_RULE_MENTION_H

#include "postgres.h"

#include "nodes/pg_list.h"

typedef enum MlcMentionKind
{
	MLC_MENTION_RELATION,		/* a name in FROM */
	MLC_MENTION_FUNCTION,		/* a name before a parenthesis */
	MLC_MENTION_FIELD,			/* a name after a dot: a column, or a call */
	MLC_MENTION_STRING,			/* a name that is a whole string */
	MLC_MENTION_GAP,			/* a relation in FROM that is filled in later */
	MLC_MENTION_OPERATOR,		/* a run of the signs that operators have */
	MLC_MENTION_QUOTED,			/* any other name in double quotes */
	MLC_MENTION_WORD			/* any other plain word, except in RAISE */
} MlcMentionKind;

typedef struct MlcMention
{
	MlcMentionKind kind;
	char	   *outer;			/* what stands before the schema, or NULL */
	char	   *schema;			/* NULL if the name is not qualified */
	char	   *name;
	char	   *argument;		/* a call's first, if that is a plain string;
								 * or a STRING as it is spelled */
	bool		is_command;		/* a word that begins a statement, and that a
								 * name follows */
} MlcMention;

/*
 * The MlcMentions of a text in SQL or PL/pgSQL, in the current context.  Strings
 * and comments count only if in_strings is set.  Any text is accepted.
 */
extern List *mlc_mention_all(const char *text, bool in_strings);

/*
 * All that may be an identifier in a text, also in its strings and comments, once each.
 * Sets *escaped if there may be one with escapes, which is not among them.
 */
extern List *mlc_mention_words(const char *text, bool *escaped);

/*
 * Is the name a word of the text, in any case and also in a string or comment?  This errs
 * on the side of yes.  The second form takes both in lower case.
 */
extern bool mlc_mention_has_name(const char *text, const char *name);
extern bool mlc_mention_has_lower(const char *text, const char *name);

/* A string constant with a word such as "now". */
typedef struct MlcClockString
{
	int			location;		/* of its token, in bytes */
	char	   *content;
} MlcClockString;

/* The MlcClockStrings of a text in SQL or PL/pgSQL, except those of RAISE.  Any text is accepted. */
extern List *mlc_mention_clock_strings(const char *text);

#endif							/* MLC_RULE_MENTION_H */
