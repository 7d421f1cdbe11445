/*-------------------------------------------------------------------------
 *
 * depend/keyed_settings.h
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
	uint64		serial;			/* moves when the list is made anew */
	int			count;
	struct config_generic **all;	/* in the order of their names */

	/*
	 * Those of them that a recording must have in its scope, if the session
	 * has set them.
	 */
	List	   *scoped;
	List	   *of_plpgsql;		/* not among them; NIL until that is loaded */
} MlcKeyedSettings;

/* The settings of this session.  Good until it loads a library. */
extern const MlcKeyedSettings *mlc_keyed_settings(void);

/* Appends the changed settings of PL/pgSQL to a key.  That is quick once its library is loaded. */
extern void mlc_keyed_put_plpgsql(StringInfo out);

/* May a recording leave it out of its scope, even where it computes the name of a setting? */
extern bool mlc_keyed_is_unscoped(const char *name);

/* Has the session, its client or its role set it, and no SET clause of a function? */
static inline bool
mlc_keyed_is_own(const struct config_generic *setting)
{
	return setting->source > PGC_S_DATABASE && !(setting->stack && setting->stack->state == GUC_SAVE);
}

#endif							/* MLC_DEPEND_KEYED_SETTINGS_H */
