/*-------------------------------------------------------------------------
 *
 * queries/report/loads.c
 *	  Records a statement for the loads that a comment at its end names.
 *
 * A comment passes every driver and pooler, and needs no transaction of ours.  Each statement
 * of the text gets a recording for each load, from its analysis to the end of its run.  It
 * takes its snapshot in between.  The first refusal is the load's answer.
 *
 * Must not: raise an error for anything that the comment says.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "access/xact.h"
#include "base/compat.h"
#include "base/list.h"
#include "base/utf8.h"
#include "catalog/namespace.h"
#include "catalog/pg_proc.h"
#include "common/base64.h"
#include "mb/pg_wchar.h"
#include "miscadmin.h"
#include "queries/read/digest.h"
#include "queries/read/named.h"
#include "queries/recording/depend/scope_check.h"
#include "queries/recording/judge/verdict.h"
#include "queries/report/claims.h"
#include "queries/report/loads.h"
#include "queries/report/state.h"
#include "redis/claim.h"
#include "tcop/pquery.h"
#include "tcop/tcopprot.h"
#include "tcop/utility.h"
#include "utils/acl.h"
#include "utils/catcache.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"
#include "utils/syscache.h"

#define MAX_LOADS 64
#define MAX_CLAIMS 2000

static const char opening[] = "\n/*mlcache ";

/* The fields of a load.  Its key is the hash of those from the kind on. */
enum
{
	FIELD_NAMESPACE, FIELD_HOLDER, FIELD_TTL, FIELD_LABEL, FIELD_APPLIED, FIELD_USED, FIELD_KIND, FIELD_NAME, FIELD_CLAIMS
};

typedef struct MlcClientLoad
{
	MlcNamedLoad named;
	List	   *fields;
	List	   *used;
	MlcVersion	applied;
	MlcKeyClaims claims;
	bool		is_statement;

	/* Of the statement that runs: */
	uint64		serial;			/* of its recording, or 0 */
	List	   *broken;			/* the claims that did not hold at its start */

	/* The answer: */
	const char *code;			/* NULL unless it is refused */
	const char *detail;			/* of the refusal, or else hi, or NULL */
} MlcClientLoad;

static MemoryContext context = NULL;
static List *loads = NIL;
static char *loads_text = NULL;
static TimestampTz message = 0; /* when the last text that was looked at came */

/* A recording begins after the parser, which may have used a definition that has changed since. */
static bool invalidated = false;
static uint64 since_ready = 0;

static const char *
field(const MlcClientLoad *load, int number)
{
	return list_nth(load->fields, number);
}

static void
refuse(MlcClientLoad *load, const char *code, const MlcReason *why)
{
	StringInfo	detail = makeStringInfo();
	char	   *utf8 = palloc0(mlc_utf8_length(why->message, strlen(why->message)) + 1);

	(void) mlc_utf8_encode(why->message, strlen(why->message), utf8);
	mlc_state_escape(detail, utf8);
	load->code = code;
	load->detail = detail->data;
}

/* ---- the comment ---- */

/* Sets the fields and the key. */
static bool
read_fields(MlcClientLoad *load, const char *base64, int len)
{
	char	   *bytes = palloc0(len + 1);
	int			size = pg_b64_decode(base64, len, (void *) bytes, len);

	for (int at = 0; at < size; at += len + 1)
	{
		StringInfoData keyed = {.data = bytes + at,.len = size - at};
		char	   *text;

		len = (int) strlen(keyed.data);
		if (!pg_verify_mbstr(PG_UTF8, keyed.data, len, true) || list_length(load->fields) > MAX_CLAIMS)
			return false;
		if (list_length(load->fields) == FIELD_KIND)
			mlc_digest_finish(&keyed, load->named.key);
		text = palloc0(mlc_utf8_decode(keyed.data, len, NULL) + 1);
		(void) mlc_utf8_decode(keyed.data, len, text);
		load->fields = lappend(load->fields, text);
	}
	return list_length(load->fields) > FIELD_CLAIMS;
}

static bool
read_load(MlcClientLoad *load, const char *base64, int len)
{
	const char *applied;

	if (!read_fields(load, base64, len) || !mlc_claims_read(&load->claims, list_copy_tail(load->fields, FIELD_CLAIMS)))
		return false;
	load->is_statement = strcmp(field(load, FIELD_KIND), "statement") == 0;
	load->named.page = strcmp(field(load, FIELD_KIND), "response") == 0;
	if (field(load, FIELD_LABEL)[0] != '\0')
		load->named.label = mlc_queries_name(field(load, FIELD_LABEL), true);
	for (const char *key = field(load, FIELD_USED); *key; key += strspn(key, " "))
	{
		load->used = lappend(load->used, pnstrdup(key, strcspn(key, " ")));
		key += strcspn(key, " ");
	}
	applied = field(load, FIELD_APPLIED);
	return (load->is_statement || load->named.page || strcmp(field(load, FIELD_KIND), "function") == 0) &&
		(load->used == NIL || mlc_version_parse(applied, strlen(applied), &load->applied));
}

/* Is this the end of a statement, or one more comment and the end? */
static bool
is_end(const char *rest)
{
	rest += strspn(rest, " ");
	if (strncmp(rest, "/*", 2) == 0 && strstr(rest + 2, "*/") && !strstr(rest + 2, "/*"))
		rest = strstr(rest + 2, "*/") + 2;
	return rest[strspn(rest, " ;")] == '\0';
}

/* The loads, each followed by a space; or NULL.  A tracer may have added its own comment. */
static const char *
find_comment(const char *text)
{
	const char *line = strrchr(text, '\n');
	size_t		len;

	if (line == NULL || strncmp(line, opening, strlen(opening)) != 0)
		return NULL;
	line += strlen(opening);
	len = strcspn(line, "*'\"$");
	return strncmp(line + len, "*/", 2) == 0 && is_end(line + len + 2) ? pnstrdup(line, len) : NULL;
}

static void
read_comment(const char *at)
{
	for (const char *end; (end = strchr(at, ' ')) != NULL && list_length(loads) < MAX_LOADS; at = end + 1)
	{
		MlcClientLoad *load = palloc0(sizeof(MlcClientLoad));

		if (!read_load(load, at, (int) (end - at)))
			refuse(load, "never", mlc_reason(MLC_WHY_MALFORMED_REQUEST));
		loads = lappend(loads, load);
	}
}

/* ---- beginning ---- */

/* The load's recording, unless that has ended with its transaction. */
static MlcRecording *
recording_of(const MlcClientLoad *load)
{
	MlcRecording *recording = mlc_recording;

	while (recording && recording->serial != load->serial)
		recording = recording->outer;
	return recording;
}

void
mlc_loads_forget(void)
{
	foreach_ptr(MlcClientLoad, load, loads)
		mlc_recording_end(recording_of(load));
	loads = NIL;
}

void
mlc_loads_invalidated(void)
{
	invalidated |= ActiveSnapshotSet();
}

/* The right to record is that to call begin_recording(). */
static bool
may_record(void)
{
	Oid			schema = get_namespace_oid("mlcache", true);
	CatCList   *functions = SearchSysCacheList1(PROCNAMEARGSNSP, CStringGetDatum("begin_recording"));
	bool		may = false;

	for (int i = 0; i < functions->n_members; i++)
	{
		Form_pg_proc function = (Form_pg_proc) GETSTRUCT(&functions->members[i]->tuple);

		may |= function->pronamespace == schema && mlc_function_aclcheck(function->oid, GetUserId(), ACL_EXECUTE) == ACLCHECK_OK;
	}
	ReleaseSysCacheList(functions);
	return may;
}

static void
begin(MlcClientLoad *load)
{
	MlcRecording *recording = mlc_verdict_begin();

	if (recording->refusal)
	{
		refuse(load, "later", recording->refusal);
		mlc_recording_end(recording);
		return;
	}
	load->serial = recording->serial;
	load->broken = mlc_claims_broken(&load->claims);
	if (invalidated)
		recording->since = Min(recording->since, since_ready);
	recording->has_ttl = field(load, FIELD_TTL)[0] != '\0';
	recording->has_path = true;
	recording->scope = load->claims.declared;
	recording->fixed = load->claims.custom;

	/* A statement may set nothing, like a query of mlcache.query(). */
	recording->named = load->is_statement ? NULL : &load->named;
	mlc_scope_check_learn(recording->scope_check);
}

/* What a function sets shows in the state that its later statements are checked against. */
static bool
reads_nothing(const Node *statement)
{
	return IsA(statement, TransactionStmt) || IsA(statement, VariableSetStmt) || IsA(statement, ConstraintsSetStmt) ||
		IsA(statement, DeallocateStmt) || IsA(statement, ClosePortalStmt) || IsA(statement, DiscardStmt);
}

static void
analyzed(MlcClientLoad *load, const Query *query, bool first)
{
	if (load->serial != 0 || (load->is_statement && !first))
		refuse(load, "never", mlc_reason(MLC_WHY_NO_SINGLE_QUERY));
	else if (query->utilityStmt)
	{
		if (load->is_statement || !reads_nothing(query->utilityStmt))
			refuse(load, "never", mlc_reason(MLC_WHY_UTILITY, CreateCommandName(query->utilityStmt)));
		else if (IsA(query->utilityStmt, VariableSetStmt) && ((VariableSetStmt *) query->utilityStmt)->name &&
				 mlc_scope_find(load->claims.custom, ((VariableSetStmt *) query->utilityStmt)->name))
			refuse(load, "never", mlc_reason(MLC_WHY_SCOPE_SET));
	}
	else if (!may_record())
		refuse(load, "never", mlc_reason(MLC_WHY_MAY_NOT_RECORD));
	else
		begin(load);
}

void
mlc_loads_analyzed(const char *text, const Query *query)
{
	bool		first = message != GetCurrentStatementStartTimestamp();
	const char *comment = NULL;
	MemoryContext old;

	if (text == NULL || text != debug_query_string || ActivePortal != NULL)
		return;
	if (first)
	{
		mlc_loads_forget();
		message = GetCurrentStatementStartTimestamp();
		comment = IsTransactionState() ? find_comment(text) : NULL;
	}
	if (comment == NULL && loads == NIL)
		return;
	if (context == NULL)
		context = AllocSetContextCreate(TopMemoryContext, "mlcache loads", ALLOCSET_DEFAULT_SIZES);
	old = MemoryContextSwitchTo(context);
	if (comment)
	{
		MemoryContextReset(context);
		mlc_utf8_prepare();
		loads_text = pstrdup(text);
		read_comment(comment);
	}
	foreach_ptr(MlcClientLoad, load, loads)
	{
		if (load->code == NULL)
			analyzed(load, query, first);
	}
	MemoryContextSwitchTo(old);
}

/* ---- ending ---- */

/* Why the session is not the one that the key was made for, or NULL. */
static const MlcReason *
why_state(MlcClientLoad *load, MlcRecording *recording, List *read)
{
	const char *holder = field(load, FIELD_HOLDER);
	List	   *broken = load->broken;

	if (strncmp(mlc_claim_prefix(), holder, strlen(holder)) != 0)
		return mlc_reason(MLC_WHY_KEY_OTHER_DATABASE);

	/*
	 * Another call of the function may set the tenant that this one has left
	 * out.
	 */
	foreach_ptr(char, name, load->is_statement ? NIL : read)
	{
		const char *value = mlc_scope_setting(name);

		if (mlc_scope_find(load->claims.custom, name) && (value == NULL || value[0] == '\0'))
			return mlc_reason(MLC_WHY_SCOPE_UNSET, name);
	}
	if (!load->is_statement)
		broken = list_concat(broken, mlc_claims_broken(&load->claims));
	return mlc_claims_why(&load->claims, broken, read, recording->reads_table);
}

/* Returns the code of a refusal and sets its reason, or returns NULL. */
static const char *
judge(MlcClientLoad *load, MlcRecording *recording, const MlcReason **why)
{
	List	   *read = mlc_scope_check_learned(recording->scope_check);

	*why = mlc_verdict_finish(recording);
	if (*why == NULL && load->is_statement && !recording->reads_table)
		*why = mlc_reason(MLC_WHY_NO_TABLE);
	foreach_ptr(char, name, read)
	{
		if (*why == NULL && mlc_state_item_of(name) == NULL)
			*why = mlc_reason(MLC_WHY_UNREPORTED, name);
	}
	if (*why)
		return "never";
	*why = why_state(load, recording, read);
	return *why ? "state" : NULL;
}

static void
end(MlcClientLoad *load, MlcRecording *recording)
{
	const MlcReason *why;
	const char *code = judge(load, recording, &why);
	const char *needs = code ? NULL : mlc_claims_needs(&load->claims, mlc_scope_check_learned(recording->scope_check));
	bool		has_value = recording->reads_table || recording->runs_code || recording->has_ttl || load->used != NIL;

	if (needs)
	{
		load->code = "needs";
		load->detail = needs;
	}
	else if (code || (has_value && mlc_claims_may_register(&load->claims)))
	{
		why = mlc_named_register(&load->named, recording, why, field(load, FIELD_NAMESPACE), load->used, load->applied);
		if (why)
			refuse(load, code ? code : "later", why);
		else
			load->detail = mlc_named_flushed_version();
	}
	mlc_recording_end(recording);
	load->serial = 0;
}

void
mlc_loads_ran(const QueryDesc *query)
{
	MemoryContext old;

	if (loads == NIL || mlc_recording == NULL || mlc_recording_depth > 0 ||
		query->sourceText == NULL || strcmp(query->sourceText, loads_text) != 0)
		return;
	old = MemoryContextSwitchTo(context);
	foreach_ptr(MlcClientLoad, load, loads)
	{
		if (load->code == NULL && recording_of(load))
			end(load, recording_of(load));
	}
	MemoryContextSwitchTo(old);
}

StringInfo
mlc_loads_answer(void)
{
	StringInfo	answer = loads ? makeStringInfo() : NULL;

	foreach_ptr(MlcClientLoad, load, loads)
	{
		if (load->code == NULL && load->serial != 0)
			refuse(load, "later", mlc_reason(MLC_WHY_PARSED_EARLIER));
		if (answer->len > 0)
			appendStringInfoChar(answer, ';');
		if (load->detail)
			appendStringInfo(answer, "%s %s", load->code ? load->code : "fill", load->detail);
		else
			appendStringInfoString(answer, "empty");
	}
	mlc_loads_forget();
	message = 0;
	invalidated = false;
	since_ready = mlc_directory_since();
	return answer;
}
