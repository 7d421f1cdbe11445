/*-------------------------------------------------------------------------
 *
 * read/canonical.h
 *	  One name for all spellings of a key.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_READ_CANONICAL_H
#define MLC_READ_CANONICAL_H

#include "postgres.h"

/*
 * Returns a text that is the same for all keys of a rule whose values are equal.  It is the
 * rule's own spelling where the types have one.  NULL if the key is no row's, or the current
 * role may not read it.  Reads no table and keeps no lock; allocates in the current context.
 */
extern const char *mlc_canonical_key(const char *key);

#endif							/* MLC_READ_CANONICAL_H */
