/*-------------------------------------------------------------------------
 *
 * queries/recording/analysis/datetime_input.c
 *	  Notices that the input of a date or time has looked at the clock.
 *
 * Any text that becomes a date may be "today", and no hook shows the conversion.
 * But the input functions ask GetCurrentDateTime(), which caches its last answer
 * together with the time zone.  We leave an answer there for a zone that no session
 * has.  If our next question has to be computed again, somebody has asked in
 * between.  The computation shows in the static result of pg_localtime(), which it
 * overwrites.
 *
 * A parallel worker counts as having read the clock until it has finished without.
 *
 * Locks: none.
 *
 * Must not: miss a read.  Where PostgreSQL does not behave so, the count moves at
 * each call.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "base/fault.h"
#include "catalog/pg_type.h"
#include "nodes/nodeFuncs.h"
#include "parser/parse_coerce.h"
#include "pgtime.h"
#include "queries/recording/analysis/datetime_input.h"
#include "queries/shared/parallel.h"
#include "rule/types.h"
#include "utils/builtins.h"
#include "utils/datetime.h"
#include "utils/fmgroids.h"

static uint64 own_reads = 0;
static bool is_watched_worker = false;

/*
 * Asks for the time in our zone, and returns whether that had to be computed again.  We first
 * put 1970 into the static result of pg_localtime(), where a computation leaves this year.
 */
static bool
cached_time_was_displaced(pg_tz *zone)
{
	const pg_time_t epoch = 0;
	const struct pg_tm *shared = pg_localtime(&epoch, zone);
	int			epoch_year = shared->tm_year;
	pg_tz	   *session_zone = session_timezone;
	struct pg_tm now;

	session_timezone = zone;
	GetCurrentDateTime(&now);
	session_timezone = session_zone;
	return shared->tm_year != epoch_year;
}

/* May this process have read the clock since the last call? */
static bool
has_read_clock(void)
{
	static pg_tz *zone = NULL;
	static bool probe_works = false;
	bool		is_blind;

	if (unlikely(zone == NULL))
	{
		zone = pg_tzset("MLCACHE0");
		if (zone != NULL)
		{
			/* Test the probe on a read that it has to notice. */
			(void) cached_time_was_displaced(zone);
			(void) DirectFunctionCall1(date_in, CStringGetDatum("today"));
			probe_works = cached_time_was_displaced(zone);
		}
	}

	/* A session that has chosen our zone would leave our answer in place. */
	is_blind = !probe_works || zone == session_timezone;
	return is_blind || cached_time_was_displaced(zone);
}

uint64
mlc_datetime_input_reads(void)
{
	if (has_read_clock())
		own_reads++;
	return own_reads + pg_atomic_read_u64(&mlc_parallel_sums()->clock_reads);
}

void
mlc_datetime_input_forget(void)
{
	(void) has_read_clock();
}

void
mlc_datetime_input_watch_workers(void)
{
	pg_atomic_write_u64(&mlc_parallel_sums()->watched_in, GetCurrentTransactionStartTimestamp());
}

bool
mlc_datetime_input_begin_worker(void)
{
	MlcWorkerSums *sums = mlc_parallel_sums();

	if (pg_atomic_read_u64(&sums->watched_in) != (uint64) GetCurrentTransactionStartTimestamp())
		return false;
	if (MLC_FAULT_SKIP("calendar-workers"))
		return false;
	is_watched_worker = true;
	(void) pg_atomic_fetch_add_u64(&sums->clock_reads, 1);
	mlc_datetime_input_forget();
	return true;
}

void
mlc_datetime_input_end_worker(void)
{
	if (is_watched_worker && own_reads == 0 && !has_read_clock())
		(void) pg_atomic_fetch_sub_u64(&mlc_parallel_sums()->clock_reads, 1);
	is_watched_worker = false;
}

/* The value of a constant of type text, with "" for SQL's NULL.  NULL for other nodes. */
static const char *
constant_text(Node *node)
{
	const Const *constant = (const Const *) node;

	if (!IsA(node, Const) || constant->consttype != TEXTOID)
		return NULL;
	if (constant->constisnull)
		return "";
	return TextDatumGetCString(constant->constvalue);
}

static bool
is_timestamp_to_char(const Node *node)
{
	const FuncExpr *call = (const FuncExpr *) node;

	if (!IsA(node, FuncExpr))
		return false;
	return call->funcid == F_TO_CHAR_TIMESTAMPTZ_TEXT || call->funcid == F_TO_CHAR_TIMESTAMP_TEXT;
}

bool
mlc_datetime_input_may_be_now(Node *expression)
{
	const char *text = constant_text(expression);

	if (text != NULL)
		return mlc_type_input_has_clock(text);
	if (is_timestamp_to_char(expression))
	{
		const char *format = constant_text(lsecond(((FuncExpr *) expression)->args));

		if (format == NULL)
			return true;

		/* A format of only these characters cannot give such a word. */
		return format[strspn(format, "YMDHISymdhis0123456789-/.: ")] != '\0';
	}
	return TypeCategory(exprType(expression)) != TYPCATEGORY_DATETIME;
}
