/*-------------------------------------------------------------------------
 *
 * base/redact.h
 *	  What may be logged of an error that a query over rows has raised.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_BASE_REDACT_H
#define MLC_BASE_REDACT_H

#include "postgres.h"

/* Its message without anything that may be a row's, and its SQLSTATE.  In the current context. */
extern char *mlc_redact_message(const ErrorData *error);

/* Its detail if that cannot quote a row, or else NULL. */
extern const char *mlc_redact_detail(const ErrorData *error);

#endif							/* MLC_BASE_REDACT_H */
