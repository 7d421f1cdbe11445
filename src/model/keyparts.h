/*-------------------------------------------------------------------------
 *
 * model/keyparts.h
 *	  Sets of keys of which only some values are known.
 *
 * A set is a string of MlcKeyParts, so two are joined by appending one to the other.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_MODEL_KEYPARTS_H
#define MLC_MODEL_KEYPARTS_H

#include "postgres.h"

#include "model/key.h"

/* Which columns are known, in the highest MLC_KEY_MAX_COLUMNS bits, and a hash of their values. */
typedef uint64 MlcKeyParts;

/* A set that can be searched. */
typedef struct MlcPartsIndex MlcPartsIndex;

/* Adds the keys with these values, of which the unknown ones are NULL. */
extern void mlc_keyparts_add(StringInfo set, const MlcTemplate *template, const char *const *values);

/* Makes an index in the current context.  It copies the set, and refers to the verbatim template. */
extern MlcPartsIndex *mlc_keyparts_index(const StringInfoData *set, const MlcTemplate *template);

/* Could a row give the key, with the known values of a member? */
extern bool mlc_keyparts_match(MlcPartsIndex *index, const char *key, size_t len);

#endif							/* MLC_MODEL_KEYPARTS_H */
