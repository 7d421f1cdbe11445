/*-------------------------------------------------------------------------
 *
 * model/key.h
 *	  Key templates: parse, validate, render, match.
 *
 * A template is literal text with columns in braces: 'product:{id}',
 * 'price:{region}:{sku}'.  A literal brace is written twice ('{{', '}}').
 * Literal text is taken as it stands; the value of a column is escaped so
 * that rendering is injective and the key can be matched again: every byte
 * outside [A-Za-z0-9_.~@+=,-] and below 0x80 becomes %XX (upper-case hex);
 * bytes from 0x80 on (UTF-8) stand as they are.  So a value never contains a
 * brace, a glob character, a colon, a blank or a control character.
 *
 * Two columns must be separated by literal text that holds at least one byte
 * that a value never shows, unless their types tell them apart (model/keytype.h).
 *
 * The keys of a verbatim template are an application's.  Their values are not
 * escaped, and they have no guards.  So it needs no separators, and a key may have
 * several readings.  It may also have lists of words: 'title:{id}:{en|de}'.  Its values
 * stand for all their usual spellings (model/spellings.h).
 *
 * A key must get along with its guard, which lives in the same hash slot
 * under a name made from the key (mlc_key_guard).  So these are no keys:
 * the empty one; what begins with "mlc:", our own names; what is one hash tag
 * from end to end ('{42}'), since its guard is that of the bare key ('42');
 * what has a '}' but no hash tag, since the guard would land in another slot.
 * A template that renders only such keys is refused; where a value decides
 * (an empty one in '{{{id}}}:cart', or 'mlc' in '{region}:{sku}'), rendering
 * says that there is no key, and matching says no.
 *
 * Touches neither catalogs nor Redis; compiles with FRONTEND for the fuzzers.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_MODEL_KEY_H
#define MLC_MODEL_KEY_H

#ifndef FRONTEND
#include "postgres.h"
#else
#include "postgres_fe.h"
#endif
#include "lib/stringinfo.h"
#include "model/keytemplate.h"

/* Begins the keys of what mlcache.fetch() caches, and no others. */
#define MLC_FETCH_PREFIX '#'

/* Likewise for the entries of read sets. */
#define MLC_READ_PREFIX "#r:"

/* Why a template was refused: for errdetail and errhint. */
typedef struct MlcKeyError
{
	const char *detail;			/* a sentence; never NULL on failure */
	const char *hint;			/* a sentence, or NULL; both are constants */
	int			position;		/* byte offset in the text, or -1 */
} MlcKeyError;

typedef enum MlcRender
{
	MLC_RENDER_OK,
	MLC_RENDER_NULL,			/* there is no key: a column was NULL, or see
								 * the top of this file */
	MLC_RENDER_TOO_LONG			/* over MLC_KEY_MAX_LEN */
} MlcRender;

/*
 * Parses and validates.  Returns a template allocated, with all it points to,
 * as one chunk in the current context (pfree() frees it whole), or NULL with
 * *error filled.  Does not keep text.
 */
extern MlcTemplate *mlc_key_parse(const char *text, MlcKeyError *error);

/* The same with only the demands that hold for every action.  It need not name a column. */
extern MlcTemplate *mlc_key_parse_any(const char *text, MlcKeyError *error);

/* Can its keys have guards, and is there literal text between its columns? */
extern bool mlc_key_is_storable(const char *text, MlcKeyError *error);

/*
 * Appends the key to out.  values[i] is the text form of columns[i], NULL for
 * SQL NULL.  On a result other than MLC_RENDER_OK out holds what it held.
 * A NULL column wins over a key that would be too long.  Needs no transaction;
 * allocates only where out must grow.  The first word of a list stands for it.
 */
extern MlcRender mlc_key_render(const MlcTemplate *template,
								const char *const *values, StringInfo out);

/*
 * The same for the keys of all words of its lists and all spellings of the values, with a zero
 * byte between two keys.  Under a verbatim template a NULL has keys too.
 */
extern MlcRender mlc_key_render_all(const MlcTemplate *template,
									const char *const *values, StringInfo out);

/* Is the key one of those? */
extern bool mlc_key_renders(const MlcTemplate *template, const char *const *values,
							const char *key, size_t len);

/* How many keys its lists give, or MLC_KEY_MAX_VARIANTS + 1 if they are more. */
extern int	mlc_key_variants(const MlcTemplate *template);

/*
 * The reverse: does this key come from this template?  On true values[i] is
 * the unescaped text of columns[i] (each a chunk of its own in the current
 * context); on false values is untouched.  A key that would not be rendered
 * letter by letter by mlc_key_render() is no match.  The text of a value is as
 * valid in the database's encoding as the key is.
 */
extern bool mlc_key_match(const MlcTemplate *template, const char *key,
						  size_t len, char **values);

/*
 * Could a row give this key?  mlc_key_match() takes "user_042" and "user_x" for
 * 'user_{id}', so that a read can convert them or raise an error.  This takes
 * only what the types of the columns print, in any spelling that is rendered.  Ask it before
 * touching a key.  A text in a verbatim key may have zero bytes.
 */
extern bool mlc_key_gives(const MlcTemplate *template, const char *key, size_t len);

/* Could different values give it, as they do "x:a:b:c" under a verbatim 'x:{p}:{q}'? */
extern bool mlc_key_is_ambiguous(const MlcTemplate *template, const char *key, size_t len);

/* One reading of a key: where each column's value stands in it. */
typedef bool (*MlcReadingTest) (const char *const *values, const size_t *lens, void *arg);

/* Does a reading pass the test?  Also true if the key has too many to try them all. */
extern bool mlc_key_any_reading(const MlcTemplate *template, const char *key, size_t len,
								MlcReadingTest test, void *arg);

/* Can this byte stand in a value of type text? */
extern bool mlc_key_text_has(const MlcTemplate *template, char byte);

/*
 * May this key, made by a user and by no template, have an entry?  False, with
 * *error filled, for the empty key, keys over MLC_KEY_MAX_LEN and those that
 * do not get along with their guard (top of this file).  What mlc_key_render
 * gives always passes.
 */
extern bool mlc_key_check(const char *key, size_t len, MlcKeyError *error);

/*
 * Appends a Redis glob that matches every key of the template.  It may match
 * other keys too (a star takes a colon, a value does not): before removing
 * what it found ask mlc_key_gives.
 */
extern void mlc_key_glob(const MlcTemplate *template, StringInfo out);

/*
 * The same for all names that hold a key of the template: besides itself its
 * guard, and the copy that is kept of it.
 */
extern void mlc_key_names_glob(const MlcTemplate *template, StringInfo out);

/*
 * Appends the name of a key's guard: "mlc:" and the key where the key has a
 * hash tag of its own (first '{', and a '}' after it with something between),
 * else "mlc:{", the key, "}".  For keys that mlc_key_check lets pass it is in
 * the key's slot, and no two keys have the same guard.
 */
extern void mlc_key_guard(const char *key, size_t len, StringInfo out);

/*
 * Might the two templates render the same key?  Never a false "no"; a false
 * "yes" is allowed.  It ignores types and takes all values as escaped.
 */
extern bool mlc_key_overlap(const MlcTemplate *a, const MlcTemplate *b);

#endif							/* MLC_MODEL_KEY_H */
