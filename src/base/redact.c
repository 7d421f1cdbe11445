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
