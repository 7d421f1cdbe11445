/*-------------------------------------------------------------------------
 *
 * queries/recording/judge/plpgsql_plugin.h
 *	  Follows the statements of PL/pgSQL under a load, as a plugin of that language.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_JUDGE_PLPGSQL_PLUGIN_H
#define MLC_JUDGE_PLPGSQL_PLUGIN_H

#include "postgres.h"

/* Becomes PL/pgSQL's plugin, once, and passes all events on to the one that was there. */
extern void mlc_plugin_install(void);

/* Has another plugin replaced ours?  Needs an earlier mlc_plugin_install(). */
extern bool mlc_plugin_is_displaced(void);

/*
 * Call after a query under a recording.  If the query has loaded a plugin that
 * replaces ours, stops following statements.
 */
extern void mlc_plugin_yield(void);

#endif							/* MLC_JUDGE_PLPGSQL_PLUGIN_H */
