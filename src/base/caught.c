/*-------------------------------------------------------------------------
 *
 * base/caught.c
 *	  Notices the errors that a function catches while a value is loaded.
 *
 * This is for loads whose tags are declared.  These cover the rows that made a cast fail, so
 * that error may be caught.  A recording may lack the tags of those rows, and allows none.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/caught.h"

/* PostgreSQL asks for the context of every message. */
static void
note_error(void *caught)
{
	int			class = ERRCODE_TO_CATEGORY(geterrcode());

	if (class != ERRCODE_SUCCESSFUL_COMPLETION && class != ERRCODE_WARNING && class != ERRCODE_DATA_EXCEPTION &&
		class != ERRCODE_PLPGSQL_ERROR && class != ERRCODE_CARDINALITY_VIOLATION &&
		class != ERRCODE_INTEGRITY_CONSTRAINT_VIOLATION)
		((MlcCaught *) caught)->seen = true;
}

void
mlc_caught_begin(MlcCaught *caught)
{
	caught->seen = false;
	caught->callback.callback = note_error;
	caught->callback.arg = caught;
	caught->callback.previous = error_context_stack;
	error_context_stack = &caught->callback;
}

bool
mlc_caught_end(MlcCaught *caught)
{
	error_context_stack = caught->callback.previous;
	return caught->seen;
}
