/*-------------------------------------------------------------------------
 *
 * queries/report/report.c
 *	  Tells a client that has asked for it the state of its session.
 *
 * The reports are ParameterStatus messages, as docs/protocol.md describes them.  PostgreSQL has
 * no hook before ReadyForQuery, so such a session gets our function for sending messages.
 *
 * Behind a pooler each transaction may run in another session.  A pooler remembers the
 * DateStyle that a client was told, and sets it wherever that client goes.  So we spell it
 * with a mark of spaces, which PostgreSQL ignores.  A SET with the mark asks for reports, and
 * one without ends them.  application_name would not do: PgBouncer leaves it as it is for a
 * client that has none.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

/* libpq.h would need the headers of Kerberos, for a struct that is not used here. */
#undef ENABLE_GSS

#include "access/xlog.h"
#include "base/atomic.h"
#include "base/guc.h"
#include "base/list.h"
#include "commit/synchronous.h"
#include "common/hashfn.h"
#include "common/pg_prng.h"
#include "libpq/libpq.h"
#include "miscadmin.h"
#include "port/pg_bitutils.h"
#include "queries/recording/depend/scope.h"
#include "queries/report/loads.h"
#include "queries/report/report.h"
#include "queries/report/state.h"
#include "queries/report/view.h"
#include "queries/resultcache/invalidate/database_mode.h"
#include "read/read.h"
#include "shm/segment.h"
#include "storage/proc.h"
#include "tcop/tcopprot.h"
#include "utils/guc.h"
#include "utils/memutils.h"

/* PgBouncer stalls on a ParameterStatus of more than 64 bytes that crosses the end of its buffer. */
#define PIECE 45
#define MAX_PIECES 999

/* The spaces after the comma of a DateStyle that asks for reports.  One more makes commits wait. */
#define MARK 4

typedef struct MlcReportHead
{
	bool		own_view;
	bool		standby;
	bool		caches;			/* a standby whose result cache is on */
	bool		listens;
	bool		gave_up;
	int			pieces;			/* of the state */
	int			patience;		/* the bits of the timeout for being idle, in
								 * ms */
	MlcVersion	floor;
} MlcReportHead;

bool		mlc_reporting = false;

static const PQcommMethods *next_methods = NULL;
static bool pooled = false;
static bool leaving = false;	/* DateStyle was set without a mark */
static bool style_is_due = false;
static uint64 told_state = 0;	/* its serial */
static uint32 state_hash = 0;
static uint32 idle_hash = 0;	/* the same after the last transaction, or 0 */
static uint32 stamp = 0;
static MlcReportHead head;

static void
tell(const char *name, const char *value)
{
	StringInfoData body;

	initStringInfo(&body);
	appendBinaryStringInfo(&body, name, (int) strlen(name) + 1);
	appendStringInfoString(&body, value);
	(void) next_methods->putmessage('S', body.data, body.len + 1);
	pfree(body.data);
}

/* Returns their number, which is 0 for a text that is too long. */
static int
tell_pieces(char kind, const StringInfoData *text)
{
	int			count = (text->len + PIECE - 1) / PIECE;

	if (count > MAX_PIECES)
		return 0;
	for (int i = 0; i < count; i++)
		tell(psprintf("mlcache_%c%d", kind, i), pnstrdup(text->data + (Size) i * PIECE, PIECE));
	return count;
}

static void
tell_head(int answer)
{
	char		floor[MLC_VERSION_LEN + 1] = "-";
	char	   *flags = psprintf("%s%s%s%s%s%s", head.own_view ? "o" : "", head.standby ? "s" : "", pooled ? "p" : "",
								 head.caches ? "r" : "", head.listens ? "l" : "", head.gave_up ? "g" : "");

	if (head.floor.lsn != InvalidXLogRecPtr)
		mlc_version_print(head.floor, floor);
	tell("mlcache", psprintf("%08x %s %s %d %d %d", ++stamp, flags[0] ? flags : "-", floor,
							 head.pieces, answer, head.patience));
}

/* Makes the client read past the caches until they have all that is committed.  True if that is news. */
static bool
raise_floor(bool gave_up)
{
	MlcVersion	end = mlc_read_end_of_wal();
	MlcRelayShared *relay = mlc_segment_my_relay();

	if (end.lsn == head.floor.lsn || (relay && pg_atomic_read_u64(&relay->passed_lsn) >= end.lsn))
		return false;
	head.floor = end;
	head.gave_up = gave_up;
	if (relay)
	{
		mlc_atomic_raise(&relay->want_lsn, end.lsn);
		mlc_atomic_raise(&relay->due_lsn, end.lsn);
		mlc_atomic_raise(&relay->hurry_lsn, end.lsn);
		mlc_segment_wake(relay);
	}
	return true;
}

/* True if it has changed. */
static bool
tell_state(void)
{
	List	   *items = mlc_state_items();
	StringInfoData text;

	if (told_state == mlc_state_serial)
		return false;
	initStringInfo(&text);
	foreach_ptr(MlcScopeItem, item, items)
		appendStringInfo(&text, "%s%s:%s", text.len ? " " : "", item->name, item->value);
	head.pieces = tell_pieces('s', &text);
	told_state = mlc_state_serial;
	state_hash = hash_bytes((const unsigned char *) text.data, text.len);
	return true;
}

/* Between transactions, a pooler may give the connection to another client. */
static void
tell_pooler(bool idle)
{
	/* A pooler sends its SET outside any transaction. */
	if (leaving && idle)
	{
		mlc_reporting = mlc_synchronous_asked = false;
		tell("mlcache", "");
	}
	if (style_is_due)
	{
		const char *style = GetConfigOption("DateStyle", false, false);
		int			comma = (int) strcspn(style, " ");

		tell("DateStyle", psprintf("%.*s%*s%s", comma, style,
								   mlc_reporting ? MARK - 1 + mlc_synchronous_asked : 0, "", style + comma));
	}
	leaving = style_is_due = false;
	if (idle)
	{
		told_state = 0;
		idle_hash = state_hash;
		head.floor.lsn = InvalidXLogRecPtr;
		head.gave_up = false;
	}
}

static void
before_ready(char status)
{
	MlcReportHead before = head;
	StringInfo	answer = mlc_loads_answer();
	int			timeout = status == 'I' ? IdleSessionTimeout : IdleInTransactionSessionTimeout;
	bool		changed = false;

	if (mlc_view_settle(status) || mlc_synchronous_client.gave_up)
		changed = raise_floor(mlc_synchronous_client.gave_up);
	mlc_synchronous_client.gave_up = false;
	changed |= tell_state();
	head.own_view = head.pieces == 0 || mlc_view_is_own(status);

	/*
	 * What a transaction has left in its session may not reach the client's
	 * next one.
	 */
	head.own_view |= pooled && status == 'I' && idle_hash != 0 && idle_hash != state_hash;
	head.patience = timeout > 0 ? pg_leftmost_one_pos32(timeout) + 1 : 0;
	head.standby = RecoveryInProgress();
	head.caches = head.standby && mlc_mode_generation() != 0;
	head.listens = mlc_view_listens;
	if (changed || answer || pooled || head.patience != before.patience || head.caches != before.caches ||
		head.own_view != before.own_view || head.standby != before.standby || head.listens != before.listens)
		tell_head(answer ? tell_pieces('a', answer) : 0);
	if (status == 'I')
		mlc_state_idle();
	if (pooled)
		tell_pooler(status == 'I');
}

/* PostgreSQL may be in TopMemoryContext here. */
static void
report_before(char type, const char *body)
{
	static MemoryContext context = NULL;
	MemoryContext old;

	if (context == NULL)
		context = AllocSetContextCreate(TopMemoryContext, "mlcache report", ALLOCSET_DEFAULT_SIZES);
	old = MemoryContextSwitchTo(context);
	if (type == 'Z')
		before_ready(body[0]);
	else if (raise_floor(false))
		tell_head(0);
	MemoryContextSwitchTo(old);
	MemoryContextReset(context);
}

static int
put_message(char type, const char *body, size_t len)
{
	switch (mlc_reporting ? type : '\0')
	{
		case 'Z':				/* ReadyForQuery */
		case 'A':				/* NotificationResponse */
			report_before(type, body);
			break;
		case 'E':				/* ErrorResponse */
			mlc_view_failed();
			mlc_loads_forget();
			break;
		case 'S':				/* ParameterStatus */
			style_is_due |= strcmp(body, "DateStyle") == 0;
			break;
		default:
			break;
	}
	return next_methods->putmessage(type, body, len);
}

static void
begin_reports(bool through_pooler, bool wait)
{
	static PQcommMethods methods;

	if (MyBackendType != B_BACKEND || whereToSendOutput != DestRemote || mlc_shared == NULL)
		return;
	if (next_methods == NULL)
	{
		next_methods = PqCommMethods;
		methods = *next_methods;
		methods.putmessage = put_message;
		PqCommMethods = &methods;
		stamp = pg_prng_uint32(&pg_global_prng_state);
	}
	mlc_reporting = style_is_due = true;
	pooled = through_pooler;
	leaving = false;
	told_state = idle_hash = 0;
	mlc_synchronous_asked = wait;
	mlc_synchronous_client.gave_up = false;
	mlc_state_may_grow();
	mlc_view_begin();
}

void
mlc_report_set(VariableSetStmt *set)
{
	const char *comma;
	size_t		spaces;

	if (set->kind != VAR_SET_VALUE || set->is_local || strcmp(set->name, "datestyle") != 0 || (mlc_reporting && !pooled))
		return;
	comma = strchr(ExtractSetVariableArgs(set), ',');
	spaces = comma ? strspn(comma + 1, " ") : 0;
	if (spaces == MARK || spaces == MARK + 1)
		begin_reports(true, spaces > MARK);
	else
		leaving = style_is_due = true;
}

static bool
check_report(char **value, void **extra, GucSource source)
{
	GUC_check_errdetail("Only a client can ask for reports, with set_config().");
	return **value == '\0' || source == PGC_S_SESSION;
}

/* A reset does not end the reports.  A pooler gives its clients process ids of its own. */
static void
assign_report(const char *value, void *extra)
{
	if (value[0] != '\0')
		begin_reports(strtol(value, NULL, 10) != MyProcPid, strstr(value, " wait") != NULL);
}

void
mlc_report_init(void)
{
	static char *report = NULL;

	DefineCustomStringVariable("mlcache.report", "Asks for reports of the session's state.", NULL, &report, "",
							   PGC_USERSET, GUC_NOT_IN_SAMPLE | GUC_NO_SHOW_ALL | GUC_DISALLOW_IN_FILE,
							   check_report, assign_report, NULL);
}
