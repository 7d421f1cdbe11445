/*-------------------------------------------------------------------------
 *
 * base/redact.c
 *	  What may be logged of an error that a query over rows has raised.
 *
 * The log and health() have readers who may not read the rows.  So a message is shown without its
 * arguments, unless its class says that these name objects, limits or servers.  The class of a
 * message that a function has worded says nothing.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/redact.h"

static emit_log_hook_type next_emit = NULL;

static bool
is_worded_by_function(const ErrorData *error)
{
	return error->message_id == NULL || strcmp(error->message_id, "%s") == 0;
}

static bool
is_about_connection(const ErrorData *error)
{
	return ERRCODE_TO_CATEGORY(error->sqlerrcode) == ERRCODE_CONNECTION_EXCEPTION && !is_worded_by_function(error);
}

static bool
has_harmless_arguments(const ErrorData *error)
{
	int			category = ERRCODE_TO_CATEGORY(error->sqlerrcode);

	/* A name without a place in a statement may be a value that was cast. */
	if (category == ERRCODE_SYNTAX_ERROR_OR_ACCESS_RULE_VIOLATION)
		return error->sqlerrcode == ERRCODE_INSUFFICIENT_PRIVILEGE || error->cursorpos > 0 ||
			(error->internalpos > 0 && (error->context == NULL || strstr(error->context, "EXECUTE") == NULL));
	return category == ERRCODE_PROGRAM_LIMIT_EXCEEDED || is_about_connection(error);
}

char *
mlc_redact_message(const ErrorData *error)
{
	const char *message = error->message_id;

	if (is_worded_by_function(error))
		message = "a function raised an error";
	else if (has_harmless_arguments(error))
		message = error->message;
	return psprintf("%s (SQLSTATE %s)", message, unpack_sql_state(error->sqlerrcode));
}

const char *
mlc_redact_detail(const ErrorData *error)
{
	return is_about_connection(error) ? error->detail : NULL;
}

/* An error that has a context comes from a statement or function that we have run. */
static bool
may_quote_row(const ErrorData *error)
{
	int			category = ERRCODE_TO_CATEGORY(error->sqlerrcode);

	if (error->context != NULL && is_worded_by_function(error))
		return true;
	if (category == ERRCODE_SYNTAX_ERROR_OR_ACCESS_RULE_VIOLATION || error->sqlerrcode == ERRCODE_INVALID_PARAMETER_VALUE)
		return error->context != NULL && !has_harmless_arguments(error);
	return category == ERRCODE_DATA_EXCEPTION || category == ERRCODE_INTEGRITY_CONSTRAINT_VIOLATION;
}

void
mlc_redact_error(ErrorData *error)
{
	if (!may_quote_row(error))
		return;
	error->message = mlc_redact_message(error);
	error->detail = error->detail_log = error->hint = error->context = error->internalquery = NULL;
}

static void
redact_logged_error(ErrorData *error)
{
	if (error->elevel >= ERROR)
		mlc_redact_error(error);
	if (next_emit)
		next_emit(error);
}

/* A hook that is set this late runs before those of other libraries, which may ship the log. */
void
mlc_redact_log(void)
{
	next_emit = emit_log_hook;
	emit_log_hook = redact_logged_error;
}
