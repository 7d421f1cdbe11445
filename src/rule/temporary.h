/*-------------------------------------------------------------------------
 *
 * rule/temporary.h
 *	  Whether the session has temporary objects.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_RULE_TEMPORARY_H
#define MLC_RULE_TEMPORARY_H

#include "postgres.h"

/* The session's temporary schema, or InvalidOid. */
extern Oid	mlc_temporary_schema(void);

/* Is that what current_schema gives?  Its name differs between sessions.  Needs a transaction. */
extern bool mlc_temporary_schema_is_current(void);

/* Does the schema hold any object?  Needs a transaction. */
extern bool mlc_temporary_objects_exist(void);

/* Call for each invalidation of a type.  Reads no catalog. */
extern void mlc_temporary_type_invalidated(void);

#endif							/* MLC_RULE_TEMPORARY_H */
