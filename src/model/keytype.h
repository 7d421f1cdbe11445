/*-------------------------------------------------------------------------
 *
 * model/keytype.h
 *	  What the types of its columns say about a key template.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_MODEL_KEYTYPE_H
#define MLC_MODEL_KEYTYPE_H

#include "model/key.h"

/* The letter of a type in a signature, and in the pattern of a floor. */
extern char mlc_keytype_letter(MlcKeyType type);

/*
 * Returns, in the current context, the signature under which Redis remembers a
 * template: its text, a tab, a letter for each column, and '!' if it is verbatim.
 * For each list there follow a blank and the number of its part.  If columns of narrow types are
 * nullable, it ends with '?' and their bits in hex.
 * The signature of an untyped template is its text.
 */
extern char *mlc_keytype_signature(const char *text, const MlcTemplate *template);

/* A signature without that end, as an older release has left it in Redis.  In the current context. */
extern char *mlc_keytype_without_nulls(const char *signature);

/* The template of a signature, or NULL if it is none. */
extern MlcTemplate *mlc_keytype_parse(const char *signature);

/* The text in a signature, in the current context. */
extern char *mlc_keytype_text(const char *signature);

/* Is the part a column whose name could be a list of words? */
extern bool mlc_keytype_may_be_list(const MlcTemplate *template, int number);

/* Makes it one, before the types are set.  It stays a column if there are too many of both. */
extern void mlc_keytype_make_list(MlcTemplate *template, int number);

/* Has it a column that can give nearly any text? */
extern bool mlc_keytype_has_text(const MlcTemplate *template);

/*
 * Returns a bit for each column whose text can run on into keys of another form, as in
 * 'user_{name}' beside "user_session_9f8e".  A template with such a column is broad.
 */
extern uint32 mlc_keytype_broad_columns(const MlcTemplate *template);

/* Do separators and types together tell where each value ends? */
extern bool mlc_keytype_is_delimited(const MlcTemplate *template);

/* As mlc_key_overlap(), but for the keys that rows could give. */
extern bool mlc_keytype_overlap(const MlcTemplate *a, const MlcTemplate *b);

/* Are the templates the same but for the names and types of their columns? */
extern bool mlc_keytype_same_literals(const MlcTemplate *a, const MlcTemplate *b);

/* May a glob match a key of the template?  Only their beginnings are compared. */
extern bool mlc_keytype_may_match(const char *glob, const MlcTemplate *template);

/* Has a column of a narrow type become a text? */
extern bool mlc_keytype_gains_text(const MlcTemplate *before, const MlcTemplate *after);

#endif							/* MLC_MODEL_KEYTYPE_H */
