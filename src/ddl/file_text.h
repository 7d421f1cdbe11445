/*-------------------------------------------------------------------------
 *
 * ddl/file_text.h
 *	  From a file of rules, as an editor has saved it, to JSON.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DDL_FILE_TEXT_H
#define MLC_DDL_FILE_TEXT_H

#include "postgres.h"

#include "utils/jsonb.h"

/*
 * Takes the file's text, or its bytes in base64, and returns its JSON in the current context.  Raises
 * class 22 for a file that is empty, is neither UTF-8 nor UTF-16, is no JSON, or repeats a field.
 */
extern Jsonb *mlc_file_text_parse(const char *file);

#endif							/* MLC_DDL_FILE_TEXT_H */
