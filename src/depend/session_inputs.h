/*-------------------------------------------------------------------------
 *
 * depend/session_inputs.h
 *	  Tells all open recordings what a load takes from the clock and from its session.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DEPEND_SESSION_INPUTS_H
#define MLC_DEPEND_SESSION_INPUTS_H

#include "postgres.h"

/* It reads the time of its transaction.  "how" names the function or keyword, for the reason. */
extern void mlc_inputs_now(const char *how);

/* It reads a time that a reader cannot compute again. */
extern void mlc_inputs_clock(const char *how);

/* It makes a date or time of a text that may be "now". */
extern void mlc_inputs_text_time(void);

/* It reads this setting; "" stands for one whose name is computed. */
extern void mlc_inputs_setting(const char *name);

/* It reads session_user, or else current_user. */
extern void mlc_inputs_role(bool login);

/* It computes in the session's time zone. */
extern void mlc_inputs_zone(void);

/* It runs PL/pgSQL, which has settings of its own. */
extern void mlc_inputs_plpgsql(void);

/*
 * It changes this setting, or with "" an unknown one.  "prepares": only for its transaction,
 * and in a statement that reads no table.
 */
extern void mlc_inputs_set(const char *name, bool prepares);

#endif							/* MLC_DEPEND_SESSION_INPUTS_H */
