/*-------------------------------------------------------------------------
 *
 * model/tag.h
 *	  Tags that name columns: 'film:{film_id}'.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_MODEL_TAG_H
#define MLC_MODEL_TAG_H

#include "postgres.h"

#include "model/key.h"

#define MLC_TAG_MAX_LEN 1024	/* bytes */

/*
 * The columns that a tag names, as a template without parts, in the current
 * context.  A tag that names more than MLC_KEY_MAX_COLUMNS is taken to name none.
 */
extern MlcTemplate *mlc_tag_parse(const char *tag);

/* The next "{name}" from text on, and its length with the braces; or NULL. */
extern const char *mlc_tag_next_column(const char *text, int *len);

/* As mlc_key_render(), but values are not escaped. */
extern MlcRender mlc_tag_render(const char *tag, const MlcTemplate *template,
								const char *const *values, StringInfo out);

/* A Redis glob, with a star for each column, in the current context. */
extern char *mlc_tag_glob(const char *tag);

/*
 * In L1 a tag of any kind is known by a number that others may share.
 * Lines whose tags nobody knows have MLC_L1_ANY_TAG, which is no tag's number.
 */
typedef uint16 MlcL1Tag;

#define MLC_L1_ANY_TAG ((MlcL1Tag) 0xffff)

#endif							/* MLC_MODEL_TAG_H */
