/*-------------------------------------------------------------------------
 *
 * analysis/datetime_input.c
 *	  Notices that the input of a date or time has looked at the clock.
 *
 * Any text that becomes a date may be "today", and no hook shows it.  But the input functions ask
 * GetCurrentDateTime(), which remembers its last answer and the time zone of that.  We leave it an
 * answer for a zone that no session has.  If it has to compute that again, somebody has asked in
 * between.  That it computes shows in the static result of pg_localtime().
 *
 * Where PostgreSQL does not behave so, the count moves at each call.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "analysis/datetime_input.h"
#include "catalog/pg_type.h"
#include "nodes/nodeFuncs.h"
#include "parser/parse_coerce.h"
#include "pgtime.h"
#include "rule/types.h"
#include "utils/builtins.h"
#include "utils/datetime.h"
#include "utils/fmgroids.h"

/* Asks for the time in a zone.  True if the answer was not the remembered one. */
static bool
computes(pg_tz *zone)
{
	const pg_time_t epoch = 0;
	const struct pg_tm *shared = pg_localtime(&epoch, zone);
	int			year = shared->tm_year;
	pg_tz	   *own = session_timezone;
	struct pg_tm now;

	session_timezone = zone;
	GetCurrentDateTime(&now);
	session_timezone = own;
	return shared->tm_year != year;
}

uint64
mlc_datetime_input_reads(void)
{
	static pg_tz *zone = NULL;
	static bool works = false;
	static uint64 reads = 0;

	if (unlikely(zone == NULL) && (zone = pg_tzset("MLCACHE0")) != NULL)
	{
		(void) computes(zone);
		(void) DirectFunctionCall1(date_in, CStringGetDatum("today"));
		works = computes(zone);
	}
	reads += !works || zone == session_timezone || computes(zone);
	return reads;
}

/* NULL unless it is a constant text. */
static const char *
constant_text(Node *node)
{
	const Const *constant = (const Const *) node;

	if (!IsA(node, Const) || constant->consttype != TEXTOID)
		return NULL;
	return constant->constisnull ? "" : TextDatumGetCString(constant->constvalue);
}

bool
mlc_datetime_input_may_name(Node *expression)
{
	const FuncExpr *call = (const FuncExpr *) expression;
	const char *text = constant_text(expression);

	if (text != NULL)
		return mlc_type_input_has_clock(text);

	/* These patterns of a format give digits. */
	if (IsA(expression, FuncExpr) && (call->funcid == F_TO_CHAR_TIMESTAMPTZ_TEXT || call->funcid == F_TO_CHAR_TIMESTAMP_TEXT))
		return (text = constant_text(lsecond(call->args))) == NULL || text[strspn(text, "YMDHISymdhis0123456789-/.: ")] != '\0';
	return TypeCategory(exprType(expression)) != TYPCATEGORY_DATETIME;
}
