/*-------------------------------------------------------------------------
 *
 * queries/shared/query_text.c
 *	  The text of a statement without its comments, and without its literals.
 *
 * PostgreSQL's scanner would cost as much again as parsing, and may raise
 * notices.  This one knows only quotes and comments, and relies on the parser
 * having accepted the text.
 *
 * A prepared statement does not say under which standard_conforming_strings it
 * was parsed.  In a session that has used both values, all that follows a
 * quote behind a backslash is one literal.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "common/hashfn.h"
#include "mb/pg_wchar.h"
#include "queries/shared/query_text.h"

typedef enum PieceKind
{
	PIECE_CODE,
	PIECE_LITERAL,
	PIECE_COMMENT
} PieceKind;

typedef struct TextScan
{
	MlcText		rest;			/* not scanned yet */
	int			backslashes;	/* what they mean in a string that comes next */
} TextScan;

int			mlc_text_backslashes = 0;

pg_attribute_hot MlcText
mlc_text_of(const char *source, int location, int len)
{
	MlcText		text = {.start = source + Max(location, 0)};

	if (location >= 0 && len > 0)
		text.end = text.start + len;
	else
		text.end = text.start + strlen(text.start);
	return text;
}

/* ---- pieces ---- */

static inline bool
is_digit(char c)
{
	return c >= '0' && c <= '9';
}

/* The bit 0x20 makes an ASCII letter lower case. */
static inline bool
is_letter(char c)
{
	return (c | 0x20) >= 'a' && (c | 0x20) <= 'z';
}

/* Can the byte be part of an identifier without quotes? */
static inline bool
is_word_char(char c)
{
	return IS_HIGHBIT_SET(c) || is_letter(c) || is_digit(c) || c == '_' || c == '$';
}

/* The scanner takes no other control characters outside quotes. */
static inline bool
is_blank(char c)
{
	return (uint8) c <= ' ';
}

/* A doubled quote ends one piece and begins the next. */
static const char *
skip_string(const char *p, const char *end, int backslashes)
{
	Assert(*p == '\'');
	for (p++; p < end && *p != '\''; p++)
	{
		if (*p != '\\' || backslashes == MLC_BACKSLASH_PLAIN)
			continue;
		p++;

		/* If the backslash may mean either, the string's end is unknown. */
		if (*p == '\'' && backslashes != MLC_BACKSLASH_ESCAPES)
			return end;
	}
	return Min(p + 1, end);
}

static const char *
skip_dollar_quote(const char *delimiter, const char *end)
{
	const char *p = memchr(delimiter + 1, '$', end - delimiter - 1);
	ptrdiff_t	len;

	Assert(*delimiter == '$');
	if (p == NULL)
		return end;
	len = p + 1 - delimiter;
	for (;;)
	{
		p = memchr(p + 1, '$', end - p - 1);
		if (p == NULL)
			return end;
		if (end - p >= len && memcmp(p, delimiter, len) == 0)
			return p + len;
	}
}

/* The source ends with a zero, so there is always one more byte to look at. */
static const char *
skip_comment(const char *p, const char *end)
{
	int			depth = 0;

	if (*p == '-')
		p += strcspn(p, "\r\n");
	else
	{
		do
		{
			if (p[0] == '/' && p[1] == '*')
			{
				depth++;
				p += 2;
			}
			else if (p[0] == '*' && p[1] == '/')
			{
				depth--;
				p += 2;
			}
			else
				p++;
		} while (depth > 0 && p < end);
	}
	return Min(p, end);
}

/* Does a string or a comment begin at p, in code that began at "start"? */
static inline bool
ends_code(const char *p, const char *start)
{
	if (*p == '-')
		return p[1] == '-';
	if (*p == '/')
		return p[1] == '*';
	if (*p != '$')
		return *p == '\'';

	/* A dollar sign may also begin a parameter, or stand in an identifier. */
	if (is_digit(p[1]))
		return false;
	return p == start || !is_word_char(p[-1]);
}

/* Returns the start of the next string or comment, or "end".  Quoted identifiers are code. */
static const char *
skip_code(const char *start, const char *end)
{
	static const bool special[256] = {
		['"'] = true,
		['\''] = true,
		['$'] = true,
		['-'] = true,
		['/'] = true
	};
	const char *p;

	for (p = start; p < end; p++)
	{
		if (likely(!special[(uint8) *p]))
			continue;
		if (*p == '"')
		{
			p = memchr(p + 1, '"', end - p - 1);
			if (p == NULL)
				return end;
		}
		else if (ends_code(p, start))
			break;
	}
	return p;
}

/* Does the code end with the E of E'...', rather than with a longer word? */
static inline bool
ends_with_escape_prefix(MlcText code)
{
	Assert(code.start < code.end);
	if ((code.end[-1] | 0x20) != 'e' || *code.end != '\'')
		return false;
	return code.end - 1 == code.start || !is_word_char(code.end[-2]);
}

/* What backslashes mean in a string that follows the code. */
static int
backslashes_after(MlcText code, int before)
{
	if (ends_with_escape_prefix(code))
		return MLC_BACKSLASH_ESCAPES;

	/* A string behind nothing but blanks continues the last one. */
	while (code.start < code.end && is_blank(*code.start))
		code.start++;
	if (code.start == code.end)
		return before;
	return mlc_text_backslashes;
}

/* Takes the next piece.  A hint for pg_hint_plan counts as code. */
static pg_attribute_hot PieceKind
take_piece(TextScan *scan, MlcText *piece)
{
	const char *p = scan->rest.start;
	const char *end = scan->rest.end;
	PieceKind	kind = PIECE_LITERAL;

	piece->start = p;
	piece->end = skip_code(p, end);
	if (piece->end > p)
	{
		kind = PIECE_CODE;
		scan->backslashes = backslashes_after(*piece, scan->backslashes);
	}
	else if (*p == '\'')
		piece->end = skip_string(p, end, scan->backslashes);
	else if (*p == '$')
		piece->end = skip_dollar_quote(p, end);
	else
	{
		piece->end = skip_comment(p, end);
		if (*p == '/' && p[2] == '+')
			kind = PIECE_CODE;
		else
			kind = PIECE_COMMENT;
	}
	Assert(p < piece->end && piece->end <= end);
	scan->rest.start = piece->end;
	return kind;
}

/* Declares "scan", from which the loop's body must take a piece. */
#define foreach_piece(text) \
	for (TextScan scan = {(text), mlc_text_backslashes}; scan.rest.start < scan.rest.end;)

/* ---- what is made of them ---- */

/* Would the two be of one token without a blank between them? */
static inline bool
would_join(char left, char right)
{
	static const bool of_operator[256] = {
		['~'] = true,['!'] = true,['@'] = true,['#'] = true,['^'] = true,['&'] = true,
		['|'] = true,['`'] = true,['?'] = true,['+'] = true,['-'] = true,['*'] = true,
		['/'] = true,['%'] = true,['<'] = true,['>'] = true,['='] = true
	};

	if (is_word_char(left))
		return is_word_char(right);
	if (left == '"')
		return right == '"';
	return of_operator[(uint8) left] && of_operator[(uint8) right];
}

/* Code is gathered in a buffer, so that the hash does not depend on where comments have cut it. */
void
mlc_text_hash(MlcText text, MlcSipHash *hash)
{
	char		code[256];
	Size		len = 0;
	char		last = '\0';
	bool		gap = false;

	foreach_piece(text)
	{
		MlcText		piece;
		PieceKind	kind = take_piece(&scan, &piece);
		bool		quoted = false;

		if (kind == PIECE_COMMENT)
		{
			gap = true;
			continue;
		}
		if (kind == PIECE_LITERAL)
		{
			mlc_siphash_bytes(hash, code, len);
			mlc_siphash_bytes(hash, piece.start, piece.end - piece.start);
			len = 0;
			last = '\0';
			continue;
		}
		for (const char *p = piece.start; p < piece.end; p++)
		{
			if (is_blank(*p) && !quoted)
			{
				gap = true;
				continue;
			}
			if (gap && would_join(last, *p))
				code[len++] = ' ';
			last = *p;
			code[len++] = last;
			gap = false;
			if (last == '"')
				quoted = !quoted;

			/* The next round may add a blank and a character. */
			if (len + 2 > sizeof(code))
			{
				mlc_siphash_bytes(hash, code, len);
				len = 0;
			}
		}
	}
	mlc_siphash_bytes(hash, code, len);
}

/* Digits, commas and blanks all come before '<', so lists of any length look alike. */
pg_attribute_hot uint64
mlc_text_shape(MlcText text)
{
	uint64		shape = 0;
	MlcText		piece;

	foreach_piece(text)
	{
		bool		in_name = false;

		if (take_piece(&scan, &piece) != PIECE_CODE)
			continue;
		for (const uint8 *p = (const uint8 *) piece.start; p < (const uint8 *) piece.end; p++)
		{
			/* A digit counts only as part of an identifier. */
			if (!is_digit((char) *p))
				in_name = *p >= 'A' && is_word_char((char) *p);
			if (*p >= '<' || in_name)
				shape = shape * 131 + *p;
		}
	}
	return shape;
}

void
mlc_text_mask(MlcText text, char *out, int size)
{
	int			len = 0;
	MlcText		piece;

	foreach_piece(text)
	{
		PieceKind	kind = take_piece(&scan, &piece);

		if (kind == PIECE_LITERAL && len < size - 1)
			out[len++] = '?';
		if (kind != PIECE_CODE || strncmp(piece.start, "/*+", 3) == 0)
			continue;
		for (const char *p = piece.start; p < piece.end && len < size - 1; p++)
		{
			bool		starts_number = is_digit(*p) && (p == piece.start || !is_word_char(p[-1]));

			if (starts_number)
			{
				while (p + 1 < piece.end && (is_word_char(p[1]) || p[1] == '.'))
					p++;
				out[len++] = '?';
			}
			else if (len > 0 || !is_blank(*p))
				out[len++] = *p;
		}
	}
	while (len > 0 && is_blank(out[len - 1]))
		len--;
	out[pg_mbcliplen(out, len, len)] = '\0';
}
