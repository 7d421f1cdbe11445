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

/* For an error of any origin: strips it if it may quote a row, and else leaves it whole. */
extern void mlc_redact_error(ErrorData *error);

/* Does that to each error that ends this process.  For a worker, once. */
extern void mlc_redact_log(void);

#endif							/* MLC_BASE_REDACT_H */
