/*-------------------------------------------------------------------------
 *
 * base/reason.c
 *	  Why a result is not cached.  base/reasonlist.h has the table.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/reason.h"
#include "lib/stringinfo.h"

typedef struct ReasonRow
{
	MlcReason	unfilled;
	MlcReasonKind kind;
	const char *cure;
} ReasonRow;

static const ReasonRow rows[] = {
	[MLC_WHY_NONE] = {{MLC_WHY_NONE, ""}, MLC_REASON_CIRCUMSTANCE, ""},
#define MLC_REASON(code, kind, message, cure) [code] = {{code, message}, MLC_REASON_##kind, cure},
#include "base/reasonlist.h"
#undef MLC_REASON
};

static const MlcReason *
make_reason(MemoryContext context, MlcReasonCode code, const char *message)
{
	MlcReason  *reason = MemoryContextAlloc(context, sizeof(MlcReason));

	reason->code = code;
	reason->message = message;
	return reason;
}

const MlcReason *
mlc_reason_va(MlcReasonCode code, va_list arguments)
{
	const char *rest = rows[code].unfilled.message;
	const char *gap = strstr(rest, "%s");
	StringInfoData message;

	if (code == MLC_WHY_NONE)
		return NULL;
	if (gap == NULL)
		return &rows[code].unfilled;

	initStringInfo(&message);
	for (; gap != NULL; gap = strstr(rest, "%s"))
	{
		const char *name = va_arg(arguments, const char *);

		/* An object that has just been dropped has no name. */
		appendBinaryStringInfo(&message, rest, (int) (gap - rest));
		appendStringInfoString(&message, name ? name : "?");
		rest = gap + strlen("%s");
	}
	appendStringInfoString(&message, rest);
	return make_reason(CurrentMemoryContext, code, message.data);
}

const MlcReason *
mlc_reason(MlcReasonCode code,...)
{
	const MlcReason *reason;
	va_list		arguments;

	va_start(arguments, code);
	reason = mlc_reason_va(code, arguments);
	va_end(arguments);
	return reason;
}

const MlcReason *
mlc_reason_copy(MemoryContext context, const MlcReason *reason)
{
	if (reason == NULL || reason == &rows[reason->code].unfilled)
		return reason;
	return make_reason(context, reason->code, MemoryContextStrdup(context, reason->message));
}

const MlcReason *
mlc_reason_in_function(const MlcReason *reason, const char *function)
{
	MlcReasonKind kind = mlc_reason_kind(reason->code);
	const char *message = reason->message;

	if (kind == MLC_REASON_CIRCUMSTANCE || kind == MLC_REASON_HARMLESS)
		return reason;
	message = psprintf("In %s() %c%s", function, pg_ascii_tolower(message[0]), message + 1);
	return make_reason(CurrentMemoryContext, reason->code, message);
}

MlcReasonKind
mlc_reason_kind(MlcReasonCode code)
{
	return rows[code].kind;
}

const char *
mlc_reason_cure(MlcReasonCode code)
{
	return rows[code].cure;
}
