/*-------------------------------------------------------------------------
 *
 * store/query_text.c
 *	  The text of a statement without its comments, and without its literals.
 *
 * PostgreSQL's scanner would cost as much again as parsing, and may raise notices.  This one
 * knows only quotes and comments, and relies on the parser having accepted the text.
 *
 * A prepared statement does not say under which standard_conforming_strings it was parsed.  In
 * a session that has used both values, all that follows a quote behind a backslash is one literal.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "common/hashfn.h"
#include "mb/pg_wchar.h"
#include "store/query_text.h"

typedef enum PieceKind
{
	PIECE_CODE,
	PIECE_LITERAL,
	PIECE_COMMENT
} PieceKind;

typedef struct TextScan
{
	MlcText		rest;
	int			backslashes;	/* what they mean in a string that comes next */
} TextScan;

int			mlc_text_backslashes = 0;

MlcText
mlc_text_of(const char *source, int location, int len)
{
	MlcText		text = {.start = source + Max(location, 0)};

	text.end = text.start + (location >= 0 && len > 0 ? (Size) len : strlen(text.start));
	return text;
}

/* ---- pieces ---- */

static inline bool
is_digit(char c)
{
	return c >= '0' && c <= '9';
}

static inline bool
is_of_word(char c)
{
	return IS_HIGHBIT_SET(c) || ((c | 0x20) >= 'a' && (c | 0x20) <= 'z') || is_digit(c) || c == '_' || c == '$';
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
	for (p++; p < end && *p != '\''; p++)
	{
		if (*p != '\\' || backslashes == MLC_BACKSLASH_PLAIN)
			continue;
		if (*++p == '\'' && backslashes != MLC_BACKSLASH_ESCAPES)
			return end;
	}
	return Min(p + 1, end);
}

static const char *
skip_dollar_quote(const char *tag, const char *end)
{
	const char *p = memchr(tag + 1, '$', end - tag - 1);
	ptrdiff_t	len = p ? p + 1 - tag : 0;

	while (p && (p = memchr(p + 1, '$', end - p - 1)) != NULL)
		if (end - p >= len && memcmp(p, tag, len) == 0)
			return p + len;
	return end;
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
			int			step = (p[0] == '/' && p[1] == '*') - (p[0] == '*' && p[1] == '/');

			depth += step;
			p += step ? 2 : 1;
		} while (depth > 0 && p < end);
	}
	return Min(p, end);
}

static const char *
skip_code(const char *start, const char *end)
{
	static const bool special[256] = {['"'] = true,['\''] = true,['$'] = true,['-'] = true,['/'] = true};
	const char *p;

	for (p = start; p < end; p++)
	{
		if (likely(!special[(uint8) *p]))
			continue;
		if (*p == '"' && (p = memchr(p + 1, '"', end - p - 1)) == NULL)
			return end;
		if (*p == '\'' || (*p == '-' && p[1] == '-') || (*p == '/' && p[1] == '*') ||
			(*p == '$' && !is_digit(p[1]) && (p == start || !is_of_word(p[-1]))))
			break;
	}
	return p;
}

/* The prefix E makes backslashes escape.  A string behind nothing but blanks continues the last one. */
static int
backslashes_after(MlcText code, int before)
{
	if ((code.end[-1] | 0x20) == 'e' && *code.end == '\'' && (code.end - 1 == code.start || !is_of_word(code.end[-2])))
		return MLC_BACKSLASH_ESCAPES;
	while (code.start < code.end && is_blank(*code.start))
		code.start++;
	return code.start == code.end ? before : mlc_text_backslashes;
}

/* Takes the next piece.  A hint for pg_hint_plan counts as code. */
static PieceKind
take_piece(TextScan *scan, MlcText *piece)
{
	const char *p = piece->start = scan->rest.start;
	const char *end = scan->rest.end;
	PieceKind	kind = PIECE_LITERAL;

	if ((piece->end = skip_code(p, end)) > p)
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
		kind = *p == '/' && p[2] == '+' ? PIECE_CODE : PIECE_COMMENT;
	}
	Assert(p < piece->end && piece->end <= end);
	scan->rest.start = piece->end;
	return kind;
}

#define foreach_piece(text) \
	for (TextScan scan = {(text), mlc_text_backslashes}; scan.rest.start < scan.rest.end;)

/* ---- what is made of them ---- */

/* Would the two be of one token without a blank between them? */
static inline bool
would_join(char left, char right)
{
	static const bool of_operator[256] = {
		['~'] = true,['!'] = true,['@'] = true,['#'] = true,['^'] = true,['&'] = true,['|'] = true,['`'] = true,['?'] = true,
		['+'] = true,['-'] = true,['*'] = true,['/'] = true,['%'] = true,['<'] = true,['>'] = true,['='] = true
	};

	if (is_of_word(left))
		return is_of_word(right);
	return left == '"' ? right == '"' : of_operator[(uint8) left] && of_operator[(uint8) right];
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

		gap |= kind == PIECE_COMMENT;
		if (kind == PIECE_LITERAL)
		{
			mlc_siphash_bytes(hash, code, len);
			mlc_siphash_bytes(hash, piece.start, piece.end - piece.start);
			len = 0;
			last = '\0';
		}
		for (const char *p = piece.start; kind == PIECE_CODE && p < piece.end; p++)
		{
			if (is_blank(*p) && !quoted)
			{
				gap = true;
				continue;
			}
			if (gap && would_join(last, *p))
				code[len++] = ' ';
			code[len++] = last = *p;
			gap = false;
			quoted ^= last == '"';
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
uint64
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
			in_name = is_digit((char) *p) ? in_name : *p >= 'A' && is_of_word((char) *p);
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
		for (const char *p = piece.start; kind == PIECE_CODE && p < piece.end && len < size - 1; p++)
		{
			if (is_digit(*p) && (len == 0 || !is_of_word(out[len - 1])))
			{
				while (p + 1 < piece.end && (is_of_word(p[1]) || p[1] == '.'))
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
