/*-------------------------------------------------------------------------
 *
 * queries/recording/depend/keyed_settings.h
 *	  The defined settings that can change a result.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DEPEND_KEYED_SETTINGS_H
#define MLC_DEPEND_KEYED_SETTINGS_H

#include "postgres.h"

#include "base/compat.h"
#include "lib/stringinfo.h"
#include "nodes/pg_list.h"
#include "utils/guc_tables.h"

typedef struct MlcKeyedSettings
{
	uint64		serial;			/* advances when the lists are rebuilt */
	int			count;			/* length of "all" */
	struct config_generic **all;	/* in the order of their names */

	/* The part of "all" that a scope must hold if the session has set it. */
	List	   *scoped;

	/* PL/pgSQL's settings, which are not in "all"; NIL until it is loaded. */
	List	   *of_plpgsql;
} MlcKeyedSettings;

/* Returns the settings that can change a result.  Valid until the session loads a library. */
extern const MlcKeyedSettings *mlc_keyed_settings(void);

/* The values of those settings at one time, for a cached hash.  A zeroed copy is never current. */
typedef struct MlcKeyedCopy
{
	MemoryContext context;		/* is reset by each mlc_keyed_copy() */
	uint64		serial;			/* of the list, or 0 */
	union CopiedValue *values;	/* in the order of the list */
} MlcKeyedCopy;

/* Fills a copy anew.  After an error it is not current. */
extern void mlc_keyed_copy(MlcKeyedCopy *copy);

/* Are the settings as they were?  Comparing takes a third of the time that hashing does. */
extern bool mlc_keyed_is_current(const MlcKeyedCopy *copy);

/* The value of a setting that is not a string. */
static inline uint64
mlc_keyed_bits(const struct config_generic *setting)
{
	uint64		bits;

	if (setting->vartype == PGC_BOOL)
		return MLC_SETTING_VALUE(setting, bool);
	if (setting->vartype == PGC_INT)
		return MLC_SETTING_VALUE(setting, int);
	if (setting->vartype == PGC_ENUM)
		return MLC_SETTING_VALUE(setting, enum);
	Assert(setting->vartype == PGC_REAL);
	memcpy(&bits, &MLC_SETTING_VALUE(setting, real), sizeof(bits));
	return bits;
}

/* Appends the changed settings of PL/pgSQL to a key.  That is quick once its library is loaded. */
extern void mlc_keyed_put_plpgsql(StringInfo out);

/* May a scope leave this setting out, even if the load computes the name of a setting? */
extern bool mlc_keyed_is_unscoped(const char *name);

/* Is the value from the session, its client or its role, and not from a function's SET clause? */
static inline bool
mlc_keyed_is_own(const struct config_generic *setting)
{
	if (setting->source <= PGC_S_DATABASE)
		return false;
	return setting->stack == NULL || setting->stack->state != GUC_SAVE;
}

#endif							/* MLC_DEPEND_KEYED_SETTINGS_H */
