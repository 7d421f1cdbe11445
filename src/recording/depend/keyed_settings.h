/*-------------------------------------------------------------------------
 *
 * recording/depend/keyed_settings.h
 *	  The defined settings that can change a result.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DEPEND_KEYED_SETTINGS_H
#define MLC_DEPEND_KEYED_SETTINGS_H

#include "postgres.h"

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
