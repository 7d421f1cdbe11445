/*-------------------------------------------------------------------------
 *
 * judge/plpgsql_plugin.h
 *	  Follows the statements of PL/pgSQL under a load, as a plugin of that language.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_JUDGE_PLPGSQL_PLUGIN_H
#define MLC_JUDGE_PLPGSQL_PLUGIN_H

#include "postgres.h"

/* Becomes PL/pgSQL's plugin, once, and passes all events on to the one that was there. */
extern void mlc_plugin_install(void);

/* Has another plugin taken that place since? */
extern bool mlc_plugin_is_displaced(void);

/* After a query under a recording: if it has loaded such a plugin, takes no more events. */
extern void mlc_plugin_yield(void);

#endif							/* MLC_JUDGE_PLPGSQL_PLUGIN_H */
