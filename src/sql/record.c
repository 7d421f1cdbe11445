/*-------------------------------------------------------------------------
 *
 * sql/record.c
 *	  SQL: begin_recording, end_recording.
 *
 * The application holds the lease and makes the fill, and computes the key by
 * itself so that a hit needs no PostgreSQL.  We compute it again, from the current
 * role and the scope that the recording is checked against, and vouch for no other.
 * The key is also the recording's handle, so a caller that has lost track of its
 * recordings cannot get the reads of one registered for another.
 *
 * Whatever depends on the data or the server is told as a reason, since an error
 * would abort the application's transaction.  Only malformed arguments raise one.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "base/list.h"
#include "base/utf8.h"
#include "catalog/pg_type.h"
#include "funcapi.h"
#include "miscadmin.h"
#include "queries/read/digest.h"
#include "queries/read/named.h"
#include "queries/recording/depend/recording.h"
#include "queries/recording/depend/scope.h"
#include "queries/recording/depend/scope_check.h"
#include "queries/recording/judge/verdict.h"
#include "queries/shared/queries.h"
#include "session/link.h"
#include "shm/segment.h"
#include "sql/arguments.h"
#include "tcop/pquery.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/guc.h"

PG_FUNCTION_INFO_V1(mlc_sql_begin_recording);
PG_FUNCTION_INFO_V1(mlc_sql_end_recording);

/* A key holds these settings in this order, even if the scope does not list them. */
static const char *const formats[] = {
	"TimeZone", "DateStyle", "IntervalStyle", "extra_float_digits", "bytea_output", "standard_conforming_strings"
};

/* ---- arguments ---- */

/* Adds an element "name=value", or "name", to a scope. */
static List *
add_to_scope(List *scope, const char *element)
{
	size_t		len = strcspn(element, "=");
	char	   *name = pnstrdup(element, len);

	CHECK_FOR_INTERRUPTS();
	if (len == 0 || mlc_scope_find(scope, name) != NULL)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("invalid name \"%s\" in scope", name),
				 errdetail("A scope may name each setting only once. The current role is always part of it."),
				 errhint("Write it like '{app.tenant=7}'.")));

	/* This raises for a setting whose value the role may not try to guess. */
	(void) GetConfigOption(name, true, true);
	return lappend(scope, mlc_scope_item(name, element[len] ? element + len + 1 : NULL));
}

/* ---- keys ---- */

static void
put_field(StringInfo fields, const char *text)
{
	size_t		len = strlen(text);

	enlargeStringInfo(fields, (int) Min(mlc_utf8_length(text, len), MaxAllocSize));
	fields->len += (int) mlc_utf8_encode(text, len, fields->data + fields->len);
	appendStringInfoChar(fields, '\0');
}

/*
 * The form is that of docs/protocol.md.  What mlcache.query() hashes begins with a
 * small binary length, so it cannot begin with one of these words.
 */
static void
compute_key(MlcNamedLoad *load, const char *role, const char *name, List *elements)
{
	StringInfoData fields;

	mlc_utf8_prepare();
	initStringInfo(&fields);
	put_field(&fields, load->page ? "page" : "value");
	put_field(&fields, role);
	put_field(&fields, name);
	foreach_ptr(char, element, elements)
		put_field(&fields, element);
	mlc_digest_finish(&fields, load->key);
}

static MlcRecording *
find_recording(const uint8 *key)
{
	for (MlcRecording *recording = mlc_recording; recording; recording = recording->outer)
		if (recording->named && memcmp(recording->named->key, key, MLC_READ_KEY_LEN) == 0)
			return recording;
	return NULL;
}

/* ---- beginning ---- */

/* The scans of the client's statement have started already, and are not recorded. */
static bool
statement_reads_tables(void)
{
	foreach_ptr(PlannedStmt, statement, ActivePortal ? ActivePortal->stmts : NIL)
	{
		foreach_ptr(RangeTblEntry, rte, statement->rtable)
		{
			if (rte->rtekind == RTE_RELATION)
				return true;
		}
	}
	return false;
}

static void
open_recording(const MlcNamedLoad *load, List *scope, bool has_ttl, const char *label)
{
	MlcRecording *recording = mlc_verdict_begin();
	MemoryContext old = MemoryContextSwitchTo(recording->context);
	MlcNamedLoad *named = palloc(sizeof(MlcNamedLoad));

	*named = *load;
	foreach_ptr(MlcScopeItem, item, scope)
		recording->scope = lappend(recording->scope, mlc_scope_item(item->name, item->value));
	if (label)
		named->label = mlc_queries_name(pstrdup(label), true);
	MemoryContextSwitchTo(old);
	for (size_t i = 0; i < lengthof(formats); i++)
		if (mlc_scope_find(scope, formats[i]) == NULL)
			mlc_scope_check_keep(recording->scope_check, formats[i]);
	recording->named = named;
	recording->has_ttl = has_ttl;
	if (recording->refusal == NULL && statement_reads_tables())
		recording->refusal = mlc_reason(MLC_WHY_BEGUN_IN_READ);
}

/*
 * mlcache.begin_recording(name, scope, ttl, label, page): the key, in the namespace
 * of the first server.  If that key is being recorded already, the recording goes on:
 * the first end gets the reads of both callers, and the second is told no.
 */
Datum
mlc_sql_begin_recording(PG_FUNCTION_ARGS)
{
	char	   *name = text_to_cstring(mlc_arg_text(fcinfo, 0, "name"));
	List	   *elements = mlc_arg_texts(fcinfo, 1, "scope");
	char	   *role = GetUserNameFromId(GetUserId(), false);
	bool		has_ttl = mlc_arg_call_ttl(fcinfo, 2) > 0;
	MlcNamedLoad load = {.page = !PG_ARGISNULL(4) && PG_GETARG_BOOL(4)};
	List	   *scope = list_make1(mlc_scope_item(MLC_SCOPE_ROLE, role));
	MlcLink    *link;

	foreach_ptr(char, element, elements)
		scope = add_to_scope(scope, element);

	/* Clients compute keys too, so a default has no field. */
	for (size_t i = 0; i < lengthof(formats); i++)
		if (mlc_scope_find(scope, formats[i]) == NULL && !mlc_scope_has_default(formats[i]))
			elements = lappend(elements, psprintf("%s=%s", formats[i], mlc_scope_setting(formats[i])));
	compute_key(&load, role, name, elements);

	mlc_segment_require();
	link = mlc_link_default();
	if (find_recording(load.key) == NULL)
		open_recording(&load, scope, has_ttl, PG_ARGISNULL(3) ? NULL : text_to_cstring(PG_GETARG_TEXT_PP(3)));
	PG_RETURN_TEXT_P(cstring_to_text(mlc_recording_key(link ? link->ns : psprintf("db%u", MyDatabaseId), load.key)));
}

/* ---- ending ---- */

static Datum
surrogate_keys(const char *key)
{
	Datum		keys[] = {
		CStringGetTextDatum(psprintf(MLC_PAGE_PREFIX "%s", strrchr(key, ':'))),
		CStringGetTextDatum(MLC_PAGE_PREFIX)
	};

	return PointerGetDatum(construct_array(keys, lengthof(keys), TEXTOID, -1, false, TYPALIGN_INT));
}

/* The row of end_recording(). */
static Datum
answer(FunctionCallInfo fcinfo, const char *key, bool page, const MlcReason *why)
{
	Datum		values[] = {BoolGetDatum(why == NULL), 0, 0, 0};
	bool		nulls[] = {false, why != NULL, why != NULL || !page, why == NULL};

	if (why)
		values[3] = CStringGetTextDatum(why->message);
	else
		values[1] = CStringGetTextDatum(mlc_named_flushed_version());
	if (!nulls[2])
		values[2] = surrogate_keys(key);
	return HeapTupleGetDatum(heap_form_tuple(mlc_result_row(fcinfo), values, nulls));
}

/* mlcache.end_recording(key, used, applied, keep): fill, hi, surrogate_keys, reason. */
Datum
mlc_sql_end_recording(PG_FUNCTION_ARGS)
{
	char	   *key = text_to_cstring(mlc_arg_text(fcinfo, 0, "key"));
	List	   *used = mlc_arg_texts(fcinfo, 1, "used");
	char	   *version = PG_ARGISNULL(2) ? "" : text_to_cstring(PG_GETARG_TEXT_PP(2));
	MlcVersion	applied = {0};
	uint8		bytes[MLC_READ_KEY_LEN];
	const char *ns = mlc_named_parse_key(key, bytes);
	MlcRecording *recording;
	const MlcReason *why;
	bool		page;

	if (ns == NULL)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("\"%s\" is not the key of a recording", key),
				 errhint("Pass what mlcache.begin_recording() has returned.")));
	if (used != NIL && !mlc_version_parse(version, strlen(version), &applied))
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("argument \"applied\" must be a version if \"used\" is given"),
				 errhint("Pass the version that mlc_get has returned with the lease.")));
	recording = find_recording(bytes);
	if (recording == NULL)
		return answer(fcinfo, key, false, mlc_reason(MLC_WHY_NOT_RECORDING));
	page = recording->named->page;
	why = mlc_verdict_finish(recording);
	if (PG_ARGISNULL(3) || !PG_GETARG_BOOL(3))
		why = mlc_reason(MLC_WHY_NOT_KEPT);
	else
	{
		/* The role comes first, and counts as it was at the beginning. */
		if (why == NULL)
			why = mlc_scope_mismatch(list_copy_tail(recording->scope, 1));
		why = mlc_named_register(recording->named, recording, why, ns, used, applied);
	}
	mlc_recording_end(recording);
	return answer(fcinfo, key, page, why);
}
