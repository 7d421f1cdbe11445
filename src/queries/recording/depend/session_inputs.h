/*-------------------------------------------------------------------------
 *
 * queries/recording/depend/session_inputs.h
 *	  Tells all open recordings what a load takes from the clock and from its session.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DEPEND_SESSION_INPUTS_H
#define MLC_DEPEND_SESSION_INPUTS_H

#include "postgres.h"

/*
 * Each function reports one input of the running load, and refuses the open recordings whose key
 * or ttl does not cover that input.  "how" is the function or keyword that a reason mentions.
 */

/* The load reads the time of its transaction.  All but plain statements then need a ttl. */
extern void mlc_inputs_now(const char *how);

/* The load reads a time that a hit cannot compute again, and so needs a ttl. */
extern void mlc_inputs_clock(const char *how);

/* The load makes a time of a text that may be "now"; see mlc_observations_has_read_now(). */
extern void mlc_inputs_text_time(void);

/* The load reads this setting; "" stands for one whose name is computed. */
extern void mlc_inputs_setting(const char *name);

/* The load reads session_user if "login" is true, and else current_user. */
extern void mlc_inputs_role(bool login);

/* The load runs PL/pgSQL, which has settings of its own. */
extern void mlc_inputs_plpgsql(void);

/*
 * The load changes this setting, or with "" an unknown one.  "prepares": only for its transaction,
 * and in a statement that reads no table.
 */
extern void mlc_inputs_set(const char *name, bool prepares);

#endif							/* MLC_DEPEND_SESSION_INPUTS_H */
