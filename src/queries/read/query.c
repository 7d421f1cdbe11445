/*-------------------------------------------------------------------------
 *
 * queries/read/query.c
 *	  Queries that mlcache.fetch() and mlcache.query() are given: prepared, checked, run.
 *
 * A session prepares a query once for each role and each set of formats, since the
 * parser reads literals under those.  The plan cache plans it again when a table has
 * changed.  It keeps the types of parameters, and misses a renamed label of an enum
 * or a table that comes to hide another.  So after any change in the catalogs the
 * text is parsed again, and prepared anew if the tree differs.  A session thus
 * always has the query as it would run now, also when the answer comes from
 * the cache: its rights are checked as the executor checks them, and whether
 * the result is the same for everybody with this role.  What its functions do
 * inside is told by rule/uses.c.
 *
 * mlcache.query() repeats those checks only after a change that may concern the
 * query, so its hits neither enter SPI nor lock a table.
 *
 * Parameters are texts, whose types the query decides, as in the extended
 * protocol.
 *
 * Locks: those of the plan cache, on the query's tables, until the end of the
 * transaction.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "access/xact.h"
#include "base/compat.h"
#include "base/hash.h"
#include "base/list.h"
#include "catalog/namespace.h"
#include "catalog/pg_class.h"
#include "catalog/pg_type.h"
#include "common/hashfn.h"
#include "executor/executor.h"
#include "executor/spi.h"
#include "funcapi.h"
#include "miscadmin.h"
#include "nodes/nodeFuncs.h"
#include "optimizer/optimizer.h"
#include "parser/analyze.h"
#include "parser/parser.h"
#include "queries/read/digest.h"
#include "queries/read/query.h"
#include "queries/recording/judge/plan_notes.h"
#include "queries/recording/judge/verdict.h"
#include "queries/recording/plan/undetermined.h"
#include "queries/shared/watched.h"
#include "rule/bound.h"
#include "rule/inval.h"
#include "rule/mention.h"
#include "utils/builtins.h"
#include "utils/fmgrprotos.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/plancache.h"
#include "utils/snapmgr.h"

#define QUERIES 256				/* that a session keeps */
#define MAX_PARAMS 65535		/* as in the protocol */

struct MlcQuery
{
	uint64		hash;			/* hash key: of text, formats, role and
								 * recorded */
	int			busy;			/* opened so often */
	MemoryContext context;
	char	   *text;
	uint8		text_digest[MLC_DIGEST_BYTES];
	uint8		formats[MLC_DIGEST_BYTES];	/* mlc_digest_formats() */
	Query	   *tree;			/* as the parser gave it */
	uint64		parsed_at;		/* mlc_inval_changes before it last did */
	Oid			role;
	bool		recorded;		/* for mlcache.query() */
	MlcQueryName name;
	bool		ages;			/* the parser may have made a constant of
								 * 'today' */
	bool		has_aged;		/* that constant differs from the last call's */
	SPIPlanPtr	plan;
	int			nparams;
	Oid		   *types;
	Oid		   *ioparams;
	FmgrInfo   *input;
	uint64		rights;			/* mlc_inval_rights when it was prepared */
	int			started;		/* generation of the plan that check_execute()
								 * has passed for good; 0: none */

	/*
	 * what it uses, as of a generation of the generic plan and of
	 * mlc_inval_changes
	 */
	int			used_by;
	uint64		used_at;
	MemoryContext use_context;
	MlcUses    *uses;
	bool		row_security;

	/* of the last check */
	uint64		checked_at;		/* parsed_at before it; 0: it failed */
	uint64		meant_at;		/* mlc_inval_meanings while nothing has
								 * concerned it since; or 0 */
	const MlcReason *writes;	/* how it writes or locks, or NULL */
	const MlcReason *uncacheable;
	bool		told;			/* that it is uncacheable */
	bool		was_refused;	/* at its last load by mlcache.fetch() */
};

static HTAB *queries = NULL;

/* ---- what the query is ---- */

static const char *
function_name(const MlcQuery *query)
{
	return query->recorded ? "mlcache.query()" : "mlcache.fetch()";
}

static void
refuse(const MlcQuery *query, const char *why)
{
	ereport(ERROR,
			(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
			 errmsg("%s takes one query that only reads", function_name(query)),
			 errdetail("%s", why)));
}

static void
tell_uncached(const MlcReason *why)
{
	ereport(NOTICE,
			(errmsg("mlcache.fetch() does not cache the result of this query"),
			 errdetail("%s", why->message)));
}

/* What looking through a query finds. */
typedef struct Findings
{
	const MlcReason *why;		/* its result is somebody's own */
	const MlcReason *writes;	/* it writes or locks */
	bool		partitioned;	/* it reads a partitioned table */
} Findings;

static bool
look(Node *node, void *context)
{
	Findings   *found = context;

	if (node == NULL)
		return false;
	if (IsA(node, Query))
	{
		Query	   *query = (Query *) node;

		if (query->hasModifyingCTE)
			found->writes = mlc_reason(MLC_WHY_WRITES_IN_WITH);
		if (query->rowMarks != NIL)
			found->writes = mlc_reason(MLC_WHY_LOCKS_ROWS);
		if (query->hasRowSecurity)
			found->why = mlc_reason(MLC_WHY_ROW_SECURITY);
		return query_tree_walker(query, look, found, QTW_EXAMINE_RTES_BEFORE);
	}
	if (IsA(node, RangeTblEntry))
	{
		found->partitioned |= ((RangeTblEntry *) node)->relkind == RELKIND_PARTITIONED_TABLE;
		return false;
	}
	return expression_tree_walker(node, look, found);
}

static CachedPlanSource *
source_of(MlcQuery *query)
{
	return linitial(SPI_plan_get_plan_sources(query->plan));
}

/*
 * A right that a function's body needs is checked only by a run.  So whether it is
 * there goes into the digest, and a REVOKE leads to that run.
 */
static void
find_uses(MlcQuery *query)
{
	CachedPlanSource *source = source_of(query);
	uint64		changes = mlc_inval_changes;
	MemoryContext old;
	char	   *tree;

	if (query->uses && query->used_at == changes)
		return;
	if (query->use_context == NULL)
		query->use_context = AllocSetContextCreate(query->context, "mlcache uses", ALLOCSET_SMALL_SIZES);
	query->used_at = query->meant_at = 0;
	MemoryContextReset(query->use_context);
	tree = nodeToString(source->query_list);
	old = MemoryContextSwitchTo(query->use_context);
	query->uses = mlc_uses_of_query((Node *) source->query_list, namespace_search_path);
	MemoryContextSwitchTo(old);
	query->uses->digest = hash_bytes_extended((unsigned char *) tree, strlen(tree), query->uses->digest);

	/* Each hit looks at the settings of that library. */
	if (query->uses->has_body)
		load_file("$libdir/plpgsql", false);
	query->row_security = false;
	foreach_ptr(MlcUse, use, query->uses->all)
	{
		query->uses->digest = hash_combine64(query->uses->digest, mlc_use_missing_grant(use, query->role) != NULL);
		query->row_security |= mlc_use_has_row_security(use, query->role);
	}
	query->used_at = changes;
}

static const MlcReason *
why_personal(const MlcUses *uses)
{
	int			sees = uses->sees | (uses->settings != NIL ? MLC_SEES_SETTING : 0);

	return (sees & MLC_SEES_TEMPORARY) ? mlc_reason(MLC_WHY_TEMPORARY_TABLE) :
		(sees & MLC_SEES_SETTING) ? mlc_reason(MLC_WHY_READS_SETTING) :
		uses->acts ? mlc_reason(MLC_WHY_LOCKS_OR_NOTIFIES) :
		(sees & MLC_SEES_SESSION) ? mlc_reason(MLC_WHY_READS_SESSION) :
		(sees & MLC_SEES_ANY_TABLE) ? mlc_reason(MLC_WHY_UNKNOWN_TABLES) :
		(sees & MLC_SEES_RIGHTS) ? mlc_reason(MLC_WHY_READS_PRIVILEGES) : NULL;
}

/* ---- preparing ---- */

/* A position in the query is none in the statement that calls. */
static void
query_error(void *arg)
{
	const MlcQuery *query = arg;

	errcontext("query of %s", function_name(query));
	mlc_bound_point_into(query->text);
}

/* The parser would make room for every parameter up to the highest. */
static bool
check_parameters(Node *node, void *query)
{
	if (node && IsA(node, ParamRef) && ((ParamRef *) node)->number > MAX_PARAMS)
		ereport(ERROR,
				(errcode(ERRCODE_PROGRAM_LIMIT_EXCEEDED),
				 errmsg("the query of %s can have at most %d parameters", function_name(query), MAX_PARAMS)));
	return raw_expression_tree_walker(node, check_parameters, query);
}

/* Sets *types and *n, which must be NULL and 0, to those of the parameters. */
static Query *
parse(MlcQuery *query, Oid **types, int *n)
{
	List	   *parsed;
	Query	   *analyzed;
	ErrorContextCallback callback;

	callback.callback = query_error;
	callback.arg = query;
	callback.previous = error_context_stack;
	error_context_stack = &callback;
	parsed = raw_parser(query->text, RAW_PARSE_DEFAULT);
	if (list_length(parsed) != 1)
		refuse(query, "It is not one statement.");
	if (!IsA(linitial_node(RawStmt, parsed)->stmt, SelectStmt))
		refuse(query, "It is not a SELECT.");
	(void) check_parameters(linitial_node(RawStmt, parsed)->stmt, query);
	analyzed = parse_analyze_varparams(linitial_node(RawStmt, parsed),
									   query->text, types, n, NULL);
	if (analyzed->commandType != CMD_SELECT)
		refuse(query, "It creates a table.");
	error_context_stack = callback.previous;
	return analyzed;
}

static bool
parses_alike(MlcQuery *query)
{
	volatile bool alike = false;

	query->busy++;				/* the check of a domain may fetch */
	PG_TRY();
	{
		Oid		   *types = NULL;
		int			n = 0;

		alike = equal(parse(query, &types, &n), query->tree);
	}
	PG_FINALLY();
	{
		query->busy--;
	}
	PG_END_TRY();
	return alike;
}

/* Does the text still mean what it meant when it was prepared? */
static bool
is_current(MlcQuery *query)
{
	uint64		changes = mlc_inval_changes;

	/* Parsing checks USAGE, and planning checks the functions that it folds. */
	if (query->rights != mlc_inval_rights || (query->ages && query->recorded))
		return false;
	if ((query->parsed_at != changes || query->ages) && !parses_alike(query))
		return false;
	query->parsed_at = changes;
	query->has_aged = false;
	return true;
}

static void
prepare(MlcQuery *query)
{
	Oid		   *types = NULL;
	int			n = 0;
	Query	   *tree = parse(query, &types, &n);
	MemoryContext old = MemoryContextSwitchTo(query->context);

	query->tree = copyObject(tree);
	MemoryContextSwitchTo(old);
	query->nparams = n;
	query->types = MemoryContextAllocZero(query->context, sizeof(Oid) * Max(n, 1));
	query->ioparams = MemoryContextAllocZero(query->context, sizeof(Oid) * Max(n, 1));
	query->input = MemoryContextAllocZero(query->context, sizeof(FmgrInfo) * Max(n, 1));
	for (int i = 0; i < n; i++)
	{
		Oid			function;

		query->types[i] = types[i] == InvalidOid || types[i] == UNKNOWNOID ?
			TEXTOID : types[i];
		getTypeInputInfo(query->types[i], &function, &query->ioparams[i]);
		fmgr_info_cxt(function, &query->input[i], query->context);
	}
	query->plan = SPI_prepare(query->text, n, query->types);
	if (query->plan == NULL)
		ereport(ERROR,
				(errcode(ERRCODE_INTERNAL_ERROR),
				 errmsg("could not prepare the query of %s: %s", function_name(query),
						SPI_result_code_string(SPI_result))));
	SPI_keepplan(query->plan);
}

static void
forget(MlcQuery *query)
{
	if (query->plan)
		SPI_freeplan(query->plan);
	if (query->context)
		MemoryContextDelete(query->context);
	query->plan = NULL;
	query->context = NULL;
	hash_search(queries, &query->hash, HASH_REMOVE, NULL);
}

/* Makes room for one more. */
static void
prune(void)
{
	HASH_SEQ_STATUS status;
	MlcQuery   *query;

	if (hash_get_num_entries(queries) < QUERIES)
		return;
	hash_seq_init(&status, queries);
	while ((query = hash_seq_search(&status)) != NULL)
		if (query->busy == 0)
			forget(query);
}

static bool
is_same(MlcQuery *query, const char *text, const uint8 *formats, bool recorded)
{
	return query->role == GetUserId() && query->recorded == recorded && strcmp(query->text, text) == 0 &&
		memcmp(query->formats, formats, MLC_DIGEST_BYTES) == 0;
}

/* The query with this text, or NULL.  Sets *hash to its place. */
static MlcQuery *
look_up(const char *text, bool recorded, uint64 *hash)
{
	const uint8 *formats = mlc_digest_formats();

	if (queries == NULL)
		queries = mlc_hash_create(CacheMemoryContext, "mlcache queries", 64, sizeof(uint64), sizeof(MlcQuery));

	/* of two with one hash the second takes another */
	for (uint64 seed = 0;; seed++)
	{
		MlcQuery   *query;

		*hash = hash_bytes_extended((const unsigned char *) text, (int) strlen(text), seed);
		*hash = hash_bytes_extended(formats, MLC_DIGEST_BYTES, *hash + GetUserId()) + recorded;
		query = hash_search(queries, hash, HASH_FIND, NULL);
		if (query == NULL || is_same(query, text, formats, recorded))
			return query;
	}
}

/* The query with this text, prepared. */
static MlcQuery *
find(const char *text, bool recorded)
{
	uint64		hash;
	MlcQuery   *volatile query = look_up(text, recorded, &hash);
	bool		found;
	bool		told;
	bool		has_aged;

	if (query && (query->busy > 0 || is_current(query)))
		return query;
	told = query && query->told;
	has_aged = query && query->ages && query->parsed_at == mlc_inval_changes;
	if (query)
		forget(query);

	prune();
	query = hash_search(queries, &hash, HASH_ENTER, &found);
	memset((char *) query + sizeof(query->hash), 0,
		   sizeof(MlcQuery) - sizeof(query->hash));
	PG_TRY();
	{
		StringInfoData whole = {.data = unconstify(char *, text),.len = (int) strlen(text)};

		query->context = AllocSetContextCreate(CacheMemoryContext,
											   "mlcache query",
											   ALLOCSET_SMALL_SIZES);
		query->text = MemoryContextStrdup(query->context, text);
		mlc_digest_finish(&whole, query->text_digest);
		memcpy(query->formats, mlc_digest_formats(), MLC_DIGEST_BYTES);
		query->role = GetUserId();
		query->recorded = recorded;
		query->ages = mlc_mention_clock_strings(text) != NIL;
		query->has_aged = has_aged;
		query->name = mlc_queries_name(query->text, false);
		query->rights = mlc_inval_rights;
		query->parsed_at = mlc_inval_changes;
		query->told = told;
		query->busy++;			/* the check of a domain may fetch */
		prepare(query);
		query->busy--;
	}
	PG_CATCH();
	{
		forget(query);
		PG_RE_THROW();
	}
	PG_END_TRY();
	return query;
}

/* ---- a call ---- */

static ParamListInfo
parse_params(MlcQuery *query, char **params)
{
	ParamListInfo list = makeParamList(query->nparams);

	for (int i = 0; i < query->nparams; i++)
	{
		list->params[i].value = InputFunctionCall(&query->input[i], params[i],
												  query->ioparams[i], -1);
		mlc_verdict_input(query->types[i], params[i]);
		list->params[i].isnull = params[i] == NULL;
		list->params[i].pflags = PARAM_FLAG_CONST;
		list->params[i].ptype = query->types[i];
	}
	return list;
}

/* The executor sets up the rows of a VALUES list only when it reads them. */
static bool
start_values(PlanState *node, void *context)
{
	if (IsA(node, ValuesScanState))
	{
		ValuesScanState *values = (ValuesScanState *) node;

		for (int i = 0; i < values->array_len; i++)
			if (values->exprstatelists[i] == NIL)
				(void) ExecInitExprList(values->exprlists[i], NULL);
	}
	return planstate_tree_walker(node, start_values, context);
}

/*
 * Starts the executor as EXPLAIN does, and runs nothing.  That checks EXECUTE
 * on exactly the functions, operators and aggregates that a run would check.
 */
static void
check_execute(MlcQuery *query, PlannedStmt *stmt, char **params)
{
	QueryDesc  *desc = CreateQueryDesc(stmt, query->text, GetActiveSnapshot(),
									   InvalidSnapshot, None_Receiver,
									   parse_params(query, params), NULL, 0);

	standard_ExecutorStart(desc, EXEC_FLAG_EXPLAIN_ONLY);
	(void) start_values(desc->planstate, NULL);
	standard_ExecutorEnd(desc);
	FreeQueryDesc(desc);
}

/*
 * Has the plan cache bring the query up to date, then checks the rights and
 * looks what it depends on.
 */
static void
check(MlcQuery *query, char **params)
{
	Findings	found = {0};
	CachedPlanSource *source = source_of(query);
	CachedPlan *plan = SPI_plan_get_cached_plan(query->plan);

	query->checked_at = query->meant_at = 0;
	query->uncacheable = mlc_reason(MLC_WHY_NO_SINGLE_PLAN);
	if (plan == NULL)
		return;
	mlc_check_permissions(linitial_node(PlannedStmt, plan->stmt_list));
	(void) look((Node *) linitial(source->query_list), &found);
	if (found.writes && !query->recorded)
		refuse(query, found.writes->message);
	query->writes = found.writes;
	if (query->started != plan->generation)
	{
		check_execute(query, linitial_node(PlannedStmt, plan->stmt_list), params);

		/* Other parameters may reach a part of the plan that these prune. */
		if (!found.partitioned || query->nparams == 0)
			query->started = plan->generation;
	}
	if (query->used_by != plan->generation)
		query->used_at = 0;
	query->used_by = plan->generation;
	ReleaseCachedPlan(plan, CurrentResourceOwner);
	find_uses(query);

	/* With 'now', each call would store a result that no other finds. */
	if (query->has_aged && !query->recorded)
		found.why = mlc_reason_copy(query->context, mlc_reason(MLC_WHY_CLOCK, MLC_CLOCK_LITERAL, ""));
	if (source->dependsOnRLS || query->row_security)
		found.why = mlc_reason(MLC_WHY_ROW_SECURITY);
	query->uncacheable = query->recorded ? found.writes : found.why ? found.why : why_personal(query->uses);
	query->checked_at = query->parsed_at;
	if (query->uncacheable && !query->told && !query->recorded)
		tell_uncached(query->uncacheable);
	query->told = query->uncacheable != NULL;
}

/*
 * Will every later change that concerns the query invalidate one of its relations, or move
 * mlc_inval_meanings?  Not so a change of a temporary object, or one that is rolled back.
 */
static bool
can_follow_changes(const MlcQuery *query)
{
	return query->recorded && query->checked_at != 0 && query->uses->obstacle == NULL &&
		!(query->uses->sees & MLC_SEES_TEMPORARY) && !TransactionIdIsValid(GetTopTransactionIdIfAny()) &&
		mlc_watched_any() && query->checked_at == mlc_inval_changes;
}

/* Only the plan cache knows the views of the rewritten query, and not while it analyzes it again. */
static bool
uses_relation(MlcQuery *query, Oid relid)
{
	const CachedPlanSource *source = source_of(query);

	if (source->query_list == NIL || list_member_oid(source->relationOids, relid))
		return true;
	foreach_ptr(MlcUse, use, query->uses->all)
	{
		if (use->object == relid)
			return true;
	}
	return list_member_oid(query->uses->row_types, relid);
}

void
mlc_query_invalidated(Oid relid)
{
	HASH_SEQ_STATUS status;
	MlcQuery   *query;

	if (queries == NULL)
		return;
	hash_seq_init(&status, queries);
	while ((query = hash_seq_search(&status)) != NULL)
		if (query->meant_at == mlc_inval_meanings && (!OidIsValid(relid) || uses_relation(query, relid)))
			query->meant_at = 0;
}

/* Does its last check still hold?  A transaction's own DDL moves mlc_inval_meanings only at the commit. */
static bool
is_checked(MlcQuery *query)
{
	if (query->checked_at != mlc_inval_changes && query->meant_at == mlc_inval_meanings &&
		!TransactionIdIsValid(GetTopTransactionIdIfAny()))
		query->checked_at = query->used_at = mlc_inval_changes;
	return query->checked_at == mlc_inval_changes;
}

static MlcQuery *
open_checked(const char *text, bool recorded, int nparams, char **params)
{
	MlcQuery   *query;

	SPI_connect();
	query = find(text, recorded);
	if (query->nparams != nparams)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("the query of %s has %d parameter(s), but %d were given",
						function_name(query), query->nparams, nparams),
				 errhint("params => ARRAY['text of $1', 'text of $2']")));
	query->busy++;				/* planning may run functions that fetch */
	PG_TRY();
	{
		check(query, params);
	}
	PG_FINALLY();
	{
		query->busy--;
	}
	PG_END_TRY();
	if (can_follow_changes(query))
		query->meant_at = mlc_inval_meanings;
	SPI_finish();
	query->busy++;
	return query;
}

MlcQuery *
mlc_query_open(const char *text, int nparams, char **params)
{
	mlc_inval_catch_up();
	return open_checked(text, false, nparams, params);
}

MlcQuery *
mlc_query_open_recorded(const char *text, int nparams, char **params)
{
	uint64		hash;
	MlcQuery   *query = look_up(text, true, &hash);

	if (query == NULL || query->ages || query->nparams != nparams || !is_checked(query))
		return open_checked(text, true, nparams, params);
	query->busy++;
	return query;
}

const MlcReason *
mlc_query_uncacheable(MlcQuery *query)
{
	return query->uncacheable;
}

void
mlc_query_judged(MlcQuery *query, const MlcReason *refusal)
{
	if (refusal != NULL && !query->was_refused)
		tell_uncached(refusal);
	query->was_refused = refusal != NULL;
}

bool
mlc_query_was_refused(MlcQuery *query)
{
	return query->was_refused;
}

const MlcUses *
mlc_query_uses(MlcQuery *query)
{
	find_uses(query);
	return query->uses;
}

const uint8 *
mlc_query_text_digest(MlcQuery *query)
{
	return query->text_digest;
}

const MlcQueryName *
mlc_query_name(MlcQuery *query)
{
	return &query->name;
}

void
mlc_query_execute(MlcQuery *query, char **params, long limit)
{
	int			rc;

	/*
	 * The planner computes calls of IMMUTABLE functions, also of one that
	 * reads the tenant.  invalItems lists the query's functions that are not
	 * built in, with those of its views and policies.
	 */
	if (source_of(query)->invalItems != NIL)
	{
		mlc_verdict_prepare();
		mlc_plan_notes_drop_doubtful();
	}
	rc = SPI_execute_plan_with_paramlist(query->plan, parse_params(query, params), query->writes == NULL, limit);
	if (rc != SPI_OK_SELECT)
		ereport(ERROR,
				(errcode(ERRCODE_INTERNAL_ERROR),
				 errmsg("the query of %s failed: %s", function_name(query),
						SPI_result_code_string(rc))));
}

text *
mlc_query_run(MlcQuery *query, char **params)
{
	MemoryContext caller = CurrentMemoryContext;
	StringInfoData json;
	TupleDesc	desc;
	MemoryContext row;
	text	   *result;

	SPI_connect();
	mlc_query_execute(query, params, 0);
	desc = BlessTupleDesc(SPI_tuptable->tupdesc);
	row = AllocSetContextCreate(CurrentMemoryContext, "mlcache row",
								ALLOCSET_DEFAULT_SIZES);
	initStringInfo(&json);
	appendStringInfoChar(&json, '[');
	for (uint64 i = 0; i < SPI_processed; i++)
	{
		MemoryContext old = MemoryContextSwitchTo(row);
		Datum		tuple = heap_copy_tuple_as_datum(SPI_tuptable->vals[i], desc);
		text	   *object = DatumGetTextPP(DirectFunctionCall1(row_to_json, tuple));

		CHECK_FOR_INTERRUPTS();
		if (i > 0)
			appendStringInfoString(&json, ",\n ");
		appendBinaryStringInfo(&json, VARDATA_ANY(object),
							   VARSIZE_ANY_EXHDR(object));
		MemoryContextSwitchTo(old);
		MemoryContextReset(row);
	}
	appendStringInfoChar(&json, ']');

	result = MemoryContextAllocHuge(caller, (Size) json.len + VARHDRSZ);
	SET_VARSIZE(result, json.len + VARHDRSZ);
	memcpy(VARDATA(result), json.data, json.len);
	SPI_finish();
	return result;
}

bool
mlc_query_is_undetermined(MlcQuery *query, bool has_ttl)
{
	CachedPlan *plan;
	Node	   *tree;
	bool		undetermined;

	SPI_connect();
	plan = SPI_plan_get_cached_plan(query->plan);
	Assert(plan != NULL);
	undetermined = mlc_undetermined(linitial_node(PlannedStmt, plan->stmt_list), NULL);
	ReleaseCachedPlan(plan, CurrentResourceOwner);
	SPI_finish();

	/* query() caches some volatile functions, and with a ttl the clock. */
	tree = linitial(source_of(query)->query_list);
	return undetermined || contain_volatile_functions(tree) ||
		(has_ttl && contain_mutable_functions(tree));
}

void
mlc_query_close(MlcQuery *query)
{
	query->busy--;
}
