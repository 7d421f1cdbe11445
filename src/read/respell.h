/*-------------------------------------------------------------------------
 *
 * read/respell.h
 *	  Keys that name a row, but are not escaped as its rule escapes them.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_READ_RESPELL_H
#define MLC_READ_RESPELL_H

#include "postgres.h"

#include "read/read.h"

/* The key as a rule would spell it, in the current context, and that rule.  NULL if there is none. */
extern char *mlc_respell_key(const char *key, uint32 keylen, MlcRule **rule);

/* Does the error say that a column cannot hold the key's value, or that the role lacks privileges? */
extern bool mlc_respell_means_no_row(const ErrorData *error);

/* For a free key that is not there: gives the read such a row, if the role may see it. */
extern void mlc_respell_load(MlcRead *read);

#endif							/* MLC_READ_RESPELL_H */
