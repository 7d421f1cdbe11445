/*-------------------------------------------------------------------------
 *
 * ddl/file_text.h
 *	  From a file of rules, as an editor has saved it, to text and to JSON.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DDL_FILE_TEXT_H
#define MLC_DDL_FILE_TEXT_H

#include "postgres.h"

#include "utils/jsonb.h"

/*
 * Takes the file's bytes, and returns its text in the database's encoding and the current context, without a
 * byte order mark.  Raises 22021 unless the file is UTF-8, or UTF-16 with that mark, and free of NUL characters.
 */
extern char *mlc_file_text_decode(const bytea *file);

/*
 * Takes the file's text, or its bytes in base64, and returns its JSON in the current context.  Raises class 22
 * for a file that is empty, cannot be decoded, contradicts the client's encoding, is no JSON, or repeats a field.
 */
extern Jsonb *mlc_file_text_parse(const char *file);

/* The same for a file in a JSON string.  Any other value is returned as it is, unless it contradicts the client's encoding. */
extern Jsonb *mlc_file_text_parse_jsonb(Jsonb *rules);

#endif							/* MLC_DDL_FILE_TEXT_H */
