/*-------------------------------------------------------------------------
 *
 * read/load.c
 *	  Loader queries, run through SPI.
 *
 * A key is parsed by its template; the texts become typed parameters of the
 * loader.  Without a loader of its own a rule caches the row as JSON, the same
 * text that decoding makes of a changed row.
 *
 * The loader runs as the owner of the table (see rule/access.c for documents) in
 * a security-restricted context, whoever asked: the caller's rights are the
 * caller's business to check.
 *
 * Two keys may find one row ('price:1.0' and 'price:1.00', or citext), but a
 * change of the row speaks of one of them only.  So besides the payload the
 * query returns the row's own key columns, from which the key is rendered
 * again; and of a key whose type knows several texts for one value it is never
 * said that it has no row.  A document with such a parameter has no way back, so every
 * spelling of its key is removed.
 *
 * A row outside the rule's filter is read, but may not be cached, and neither
 * may be that there is no row: its changes are no events.
 *
 * Loaders are cached by rule, plan included, until the relation or a schema
 * changes.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/table.h"
#include "access/xact.h"
#include "base/caught.h"
#include "base/fault.h"
#include "base/hash.h"
#include "base/guc.h"
#include "base/subxact.h"
#include "catalog/pg_class.h"
#include "catalog/pg_type.h"
#include "document/loader.h"
#include "document/view.h"
#include "executor/spi.h"
#include "miscadmin.h"
#include "read/load.h"
#include "rule/access.h"
#include "rule/bound.h"
#include "rule/disguise.h"
#include "rule/equal.h"
#include "rule/inval.h"
#include "rule/kept.h"
#include "rule/match.h"
#include "rule/rule.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/guc.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/plancache.h"
#include "utils/rel.h"
#include "utils/snapmgr.h"
#include "utils/timestamp.h"

/* What is prepared for a rule. */
typedef struct Loader
{
	int32		rule;			/* hash key */
	int64		secret;			/* tells rules apart that have had the same id */
	bool		valid;
	int			busy;			/* runs of it under way; not freed meanwhile */
	Oid			relid;
	MemoryContext context;		/* of functions */
	SPIPlanPtr	plan;
	MlcBoundSource *source;		/* of the plan */
	bool		exact;			/* equal keys have equal texts */
	bool		unguarded;		/* strong, but commits quarantine nothing */
	List	   *recorded;		/* see mlc_extras_recorded_tables(), */
	uint64		rule_changes;	/* which was asked at this count */
	bool		is_followed;	/* mlc_loader_judge() has found no obstacle, */
	uint64		judged_at;		/* at this count of mlc_inval_changes */
	Oid			types[MLC_KEY_MAX_COLUMNS];
	int32		typmods[MLC_KEY_MAX_COLUMNS];
	Oid			ioparams[MLC_KEY_MAX_COLUMNS];
	FmgrInfo	input[MLC_KEY_MAX_COLUMNS];
	FmgrInfo	output[MLC_KEY_MAX_COLUMNS];
} Loader;

static HTAB *loaders = NULL;

void
mlc_load_payload(MlcRule *rule, StringInfo query)
{
	if (rule->ncolumns == 0)
	{
		appendStringInfoString(query, "pg_catalog.row_to_json(r.*)");
		return;
	}
	appendStringInfoString(query,
						   "(SELECT pg_catalog.row_to_json(t.*) FROM (SELECT ");
	for (int i = 0; i < rule->ncolumns; i++)
		appendStringInfo(query, "%sr.%s", i > 0 ? ", " : "",
						 quote_identifier(rule->columns[i]));
	appendStringInfoString(query, ") t)");
}

void
mlc_load_table(MlcRule *rule, StringInfo query)
{
	appendStringInfo(query, "%s%s r",
					 get_rel_relkind(rule->relid) == RELKIND_PARTITIONED_TABLE ?
					 "" : "ONLY ",
					 quote_qualified_identifier(get_namespace_name(get_rel_namespace(rule->relid)),
												get_rel_name(rule->relid)));
}

/* $0 stands for the loader or the filter; see mlc_bound_parser_setup(). */
static char *
query_text(MlcRule *rule, bool with_filter)
{
	StringInfoData query;

	if (rule->loader)
		return psprintf("SELECT $0 /* loader of cache rule %d */", rule->id);

	initStringInfo(&query);
	appendStringInfoString(&query, "SELECT ");
	mlc_load_payload(rule, &query);
	for (int i = 0; i < rule->template->ncolumns; i++)
		appendStringInfo(&query, ", r.%s",
						 quote_identifier(rule->template->columns[i]));
	if (rule->filter)
		appendStringInfoString(&query, with_filter ? ", $0" : ", false");
	appendStringInfoString(&query, " FROM ");
	mlc_load_table(rule, &query);
	for (int i = 0; i < rule->template->ncolumns; i++)
	{
		appendStringInfoString(&query, i > 0 ? " AND " : " WHERE ");
		mlc_equal_append(rule, i, psprintf("$%d", i + 1), &query);
	}
	return query.data;
}

static MlcBoundSource *
make_source(MlcRule *rule, MemoryContext context)
{
	MemoryContext old = MemoryContextSwitchTo(context);
	MlcBoundSource *source = mlc_bound_source(rule, rule->loader ? MLC_BOUND_LOADER : MLC_BOUND_FILTER);

	MemoryContextSwitchTo(old);
	if (rule->document)
		source->read = mlc_view_query;
	return source;
}

/* The plan needs the source for as long as it lives. */
static SPIPlanPtr
prepare(MlcRule *rule, bool with_filter, MlcBoundSource *source)
{
	SPIPlanPtr	plan = SPI_prepare_params(query_text(rule, with_filter), mlc_bound_parser_setup, source, 0);

	if (plan == NULL)
		ereport(ERROR,
				(errcode(ERRCODE_INTERNAL_ERROR),
				 errmsg("could not prepare the loader of cache rule %d: %s",
						rule->id, SPI_result_code_string(SPI_result))));
	return plan;
}

/* ---- the cache of loaders ---- */

void
mlc_load_invalidated(Oid relid)
{
	HASH_SEQ_STATUS status;
	Loader	   *loader;

	if (loaders == NULL)
		return;
	hash_seq_init(&status, loaders);
	while ((loader = hash_seq_search(&status)) != NULL)
		if (!OidIsValid(relid) || loader->relid == relid)
			loader->valid = false;
}

/* Prepares; in the disguise, connected to SPI. */
static void
fill_loader(Loader *loader, MlcRule *rule, Relation relation, const MlcBinding *binding)
{
	if (loader->context == NULL)
		loader->context = AllocSetContextCreate(CacheMemoryContext,
												"mlcache loader",
												ALLOCSET_SMALL_SIZES);
	else if (loader->busy == 0)
		MemoryContextReset(loader->context);
	if (loader->plan && loader->busy == 0)
		SPI_freeplan(loader->plan);
	loader->plan = NULL;
	loader->rule_changes = PG_UINT64_MAX;
	loader->secret = rule->secret;
	loader->relid = rule->relid;
	loader->exact = true;
	loader->unguarded = rule->consistency == MLC_STRONG && binding->unheard;

	/* an invalidation that comes in from here on must not be lost */
	loader->valid = true;
	PG_TRY();
	{
		for (int i = 0; i < rule->template->ncolumns; i++)
		{
			Form_pg_attribute att = TupleDescAttr(RelationGetDescr(relation),
												  binding->attnums[i] - 1);
			Oid			function;
			bool		varlena;

			loader->types[i] = att->atttypid;

			/* A parameter has no length, whatever a view made by 1.2 says. */
			loader->typmods[i] = rule->document ? -1 : att->atttypmod;
			loader->exact = loader->exact &&
				(rule->document != 0 || mlc_equal_is_exact(att->atttypid, att->attcollation));
			getTypeInputInfo(att->atttypid, &function, &loader->ioparams[i]);
			fmgr_info_cxt(function, &loader->input[i], loader->context);
			getTypeOutputInfo(att->atttypid, &function, &varlena);
			fmgr_info_cxt(function, &loader->output[i], loader->context);
		}
		loader->source = make_source(rule, loader->context);
		loader->plan = prepare(rule, true, loader->source);
		SPI_keepplan(loader->plan);
	}
	PG_CATCH();
	{
		loader->valid = false;
		loader->plan = NULL;
		PG_RE_THROW();
	}
	PG_END_TRY();
}

/*
 * The loader of a rule whose relation is open.  A migration that we have waited for may have
 * detached the rule and dropped its columns.  With detached_ok, that gives NULL instead of an error.
 */
static Loader *
find_loader(MlcRule *rule, Relation relation, bool detached_ok)
{
	Loader	   *loader;
	bool		found;
	MlcBinding	binding;
	const char *missing;

	if (loaders == NULL)
		loaders = mlc_hash_create(CacheMemoryContext, "mlcache loaders", 64, sizeof(int32), sizeof(Loader));
	loader = hash_search(loaders, &rule->id, HASH_ENTER, &found);
	if (!found)
		memset((char *) loader + sizeof(loader->rule), 0,
			   sizeof(Loader) - sizeof(loader->rule));
	if (loader->valid && loader->secret == rule->secret)
		return loader;
	if (!mlc_bind_rule(rule, relation, &binding, &missing))
	{
		if (detached_ok && !mlc_rule_exists(rule->id))
			return NULL;
		ereport(ERROR,
				(errcode(ERRCODE_UNDEFINED_COLUMN),
				 errmsg("column \"%s\" of cache rule %d does not exist",
						missing, rule->id)));
	}
	fill_loader(loader, rule, relation, &binding);
	return loader;
}

/* A copy, since the loader may be prepared anew while it runs. */
static List *
recorded_tables(Loader *loader, const MlcRule *rule)
{
	uint64		changes = mlc_rule_changes;

	if (loader->rule_changes != changes)
	{
		List	   *tables = mlc_extras_recorded_tables(rule);
		MemoryContext old = MemoryContextSwitchTo(CacheMemoryContext);

		tables = list_copy(tables);
		MemoryContextSwitchTo(old);
		list_free(loader->recorded);
		loader->recorded = tables;
		loader->rule_changes = changes;
	}
	return list_copy(loader->recorded);
}

/* ---- loading ---- */

/* Returns NULL if it has been dropped since the rule was found. */
static Relation
open_relation(MlcRule *rule)
{
	Relation	relation;

	(void) mlc_access_lock(rule, true);
	relation = try_table_open(rule->relid, NoLock);
	if (relation)
		mlc_access_require_query(rule);
	return relation;
}

/*
 * Is the key what rendering makes of these values?  A text that its type
 * writes otherwise ('042') is no key of ours.
 */
static bool
renders_again(MlcRule *rule, char **texts, const char *key, uint32 keylen)
{
	return mlc_key_renders(rule->template, (const char *const *) texts, key, keylen);
}

/* Does the row satisfy the rule's filter, as the loader was asked? */
static bool
is_inside(MlcRule *rule, HeapTuple tuple, TupleDesc desc)
{
	bool		isnull;

	return rule->loader != NULL || rule->filter == NULL ||
		DatumGetBool(SPI_getbinval(tuple, desc, rule->template->ncolumns + 2,
								   &isnull));
}

typedef struct LoaderRun
{
	SPIPlanPtr	plan;
	ParamListInfo params;
	int			result;
} LoaderRun;

static void
execute_plan(void *arg)
{
	LoaderRun  *call = arg;

	call->result = SPI_execute_plan_with_paramlist(call->plan, call->params, true, 2);
}

/* A row for which the filter raises an error is read as one that fails it. */
static int
execute(Loader *loader, MlcRule *rule, ParamListInfo params)
{
	LoaderRun	call = {.plan = loader->plan,.params = params};

	if (rule->filter && rule->loader == NULL && !IsInParallelMode())
	{
		ErrorData  *error = mlc_subxact_try(execute_plan, &call);

		if (error == NULL)
			return call.result;
		if (mlc_subxact_is_transient(error))
			ReThrowError(error);
		call.plan = prepare(rule, false, make_source(rule, CurrentMemoryContext));
	}
	execute_plan(&call);
	return call.result;
}

/* Runs the query; *own tells whether the row's own key is this one. */
static MlcLoad
run(Loader *loader, MlcRule *rule, const char *key, uint32 keylen,
	Datum *values, MemoryContext caller, char **payload, uint32 *payloadlen,
	bool *own)
{
	MlcLoad		result = MLC_LOAD_ABSENT;
	ParamListInfo params = makeParamList(rule->template->ncolumns);
	int			rc;

	for (int i = 0; i < params->numParams; i++)
	{
		params->params[i].value = values[i];
		params->params[i].isnull = false;
		params->params[i].pflags = PARAM_FLAG_CONST;
		params->params[i].ptype = loader->types[i];
	}
	loader->busy++;
	PG_TRY();
	{
		rc = execute(loader, rule, params);
	}
	PG_FINALLY();
	{
		loader->busy--;
	}
	PG_END_TRY();
	if (rc != SPI_OK_SELECT)
		ereport(ERROR,
				(errcode(ERRCODE_INTERNAL_ERROR),
				 errmsg("the loader of cache rule %d failed: %s",
						rule->id, SPI_result_code_string(rc))));
	if (SPI_processed > 1 && rule->loader)
		ereport(ERROR,
				(errcode(ERRCODE_CARDINALITY_VIOLATION),
				 errmsg("the loader of cache rule '%s' returned more than one row", rule->key),
				 errhint("A key has one value. Aggregate the rows, for example with json_agg().")));
	if (SPI_processed > 1)
		ereport(ERROR,
				(errcode(ERRCODE_CARDINALITY_VIOLATION),
				 errmsg("more than one row has this key of cache rule '%s'", rule->key),
				 errdetail("A rule without a loader reads the one row of \"%s\" that has the key%s.",
						   get_rel_name(rule->relid),
						   rule->filter ? ", whether or not it passes the filter" : ""),
				 errhint("Attach the rule with a loader that picks or aggregates the rows, or put a unique key into the template.")));

	/* nobody hears of a row outside the filter, not even that it is there */
	*own = loader->exact &&
		(rule->filter == NULL || rule->loader != NULL ||
		 MLC_FAULT_SKIP("load-filter"));
	if (SPI_processed == 1)
	{
		HeapTuple	tuple = SPI_tuptable->vals[0];
		TupleDesc	desc = SPI_tuptable->tupdesc;
		char	   *text = SPI_getvalue(tuple, desc, 1);

		if (rule->loader == NULL && !loader->exact)
		{
			char	   *texts[MLC_KEY_MAX_COLUMNS];

			for (int i = 0; i < rule->template->ncolumns; i++)
				texts[i] = SPI_getvalue(tuple, desc, i + 2);
			*own = renders_again(rule, texts, key, keylen);
		}
		else
			*own = loader->exact;
		*own = *own && (is_inside(rule, tuple, desc) ||
						MLC_FAULT_SKIP("load-filter"));
		if (text)
		{
			*payloadlen = strlen(text);
			*payload = MemoryContextAllocHuge(caller, *payloadlen + 1);
			memcpy(*payload, text, *payloadlen + 1);
			result = MLC_LOAD_FOUND;
		}
	}
	return result;
}

/* Will the key be invalidated whenever the result of its loader or query changes? */
static bool
is_followed(Loader *loader, MlcRule *rule)
{
	uint64		changes = mlc_inval_changes;
	MlcObstacle obstacle;

	if (rule->loader == NULL || MLC_FAULT_SKIP("loader-rows"))
		return true;
	if (loader->judged_at == changes)
		return loader->is_followed;
	if (IsInParallelMode() || !mlc_loader_judge(rule, &obstacle))
		return false;
	loader->judged_at = changes;
	loader->is_followed = obstacle.detail == NULL;
	return loader->is_followed;
}

bool
mlc_load_is_never_stored(const MlcRule *rule)
{
	const Loader *loader = rule->loader && loaders ? hash_search(loaders, &rule->id, HASH_FIND, NULL) : NULL;

	return loader && loader->judged_at == mlc_inval_changes && !loader->is_followed;
}

/* A key is read in UTC.  Refuses a time in it that would be another instant in the reader's own SQL. */
static void
require_offset(const MlcRule *rule, char *text, Datum in_utc, pg_tz *zone)
{
	int			nestlevel = NewGUCNestLevel();

	mlc_guc_pin("TimeZone", pg_get_timezone_name(zone));
	if (DatumGetTimestampTz(OidInputFunctionCall(F_TIMESTAMPTZ_IN, text, InvalidOid, -1)) != DatumGetTimestampTz(in_utc))
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_DATETIME_FORMAT),
				 errmsg("a time in a key of '%s' has no offset, and this session is not in UTC", rule->key),
				 errhint("Write it as in 2030-03-05 00:00:00+01. Or cast the parameter to date, and begin the query with SET TimeZone.")));
	AtEOXact_GUC(true, nestlevel);
}

static MlcLoad
load(MlcRule *rule, const char *key, uint32 keylen, bool anyway, MlcFillIntent *intent,
	 char **payload, uint32 *payloadlen, bool *own)
{
	MemoryContext caller = CurrentMemoryContext;
	pg_tz	   *zone = session_timezone;
	Relation	relation;
	MlcDisguise disguise;
	Loader	   *loader;
	char	   *texts[MLC_KEY_MAX_COLUMNS];
	Datum		values[MLC_KEY_MAX_COLUMNS];
	MlcLoad		result = MLC_LOAD_FOREIGN;
	bool		canonical;

	*own = false;
	if (!mlc_key_match(rule->template, key, keylen, texts))
		return MLC_LOAD_FOREIGN;

	mlc_bound_pass_gate(rule);
	relation = open_relation(rule);
	if (relation == NULL)
		return MLC_LOAD_FOREIGN;
	mlc_access_put_on(&disguise, rule);
	SPI_connect();
	if ((loader = find_loader(rule, relation, true)) == NULL)
	{
		SPI_finish();
		mlc_disguise_take_off(&disguise);
		table_close(relation, NoLock);
		return MLC_LOAD_FOREIGN;
	}
	for (int i = 0; i < rule->template->ncolumns; i++)
	{
		values[i] = InputFunctionCall(&loader->input[i], texts[i],
									  loader->ioparams[i], loader->typmods[i]);
		if (anyway && rule->document && loader->types[i] == TIMESTAMPTZOID && zone != session_timezone)
			require_offset(rule, texts[i], values[i], zone);
		texts[i] = OutputFunctionCall(&loader->output[i], values[i]);
	}
	canonical = renders_again(rule, texts, key, keylen) ||
		MLC_FAULT_SKIP("load-canonical");
	if (canonical || anyway)
	{
		bool		row_says = false;
		MlcCaught	caught;
		List	   *tables = intent && canonical ? recorded_tables(loader, rule) : NIL;
		struct MlcRecording *recording = tables ? mlc_extras_begin_recording(tables, intent) : NULL;

		/* The key has been read by now, with the formats that all rules have. */
		if (rule->document)
		{
			if (mlc_access_plans_go_stale(rule))
				ResetPlanCache();
			mlc_access_apply_settings(rule);
		}
		mlc_caught_begin(&caught);
		result = run(loader, rule, key, keylen, values, caller, payload,
					 payloadlen, &row_says);
		row_says &= !mlc_caught_end(&caught);
		if (recording && !mlc_extras_end_recording(recording, tables, rule, key, keylen, intent))
			row_says = false;
		*own = (canonical && row_says && !loader->unguarded && mlc_access_is_shared(rule) && is_followed(loader, rule)) ||
			MLC_FAULT_SKIP("load-canonical");
	}
	if (rule->loader && loader->source->is_detached)
	{
		result = MLC_LOAD_FOREIGN;
		*own = false;
	}
	SPI_finish();
	mlc_disguise_take_off(&disguise);
	table_close(relation, NoLock);
	return result;
}

MlcLoad
mlc_load_key(MlcRule *rule, const char *key, uint32 keylen, MlcFillIntent *intent,
			 char **payload, uint32 *payloadlen)
{
	bool		own;
	MlcRule    *oldest = mlc_match_key(key, keylen);
	MlcLoad		result;

	/* Readers are checked against the oldest rule, so only that one may load. */
	if (oldest)
		rule = oldest;
	mlc_kept_check_reader(rule);
	result = load(rule, key, keylen, false, intent, payload, payloadlen, &own);
	return own ? result : MLC_LOAD_FOREIGN;
}

MlcLoad
mlc_load_row(MlcRule *rule, const char *key, uint32 keylen, MlcFillIntent *intent,
			 char **payload, uint32 *payloadlen, bool *own)
{
	return load(rule, key, keylen, true, intent, payload, payloadlen, own);
}

bool
mlc_load_render(MlcRule *rule, char **texts, StringInfo key, bool *isnull)
{
	Relation	relation;
	MlcDisguise disguise;
	Loader	   *loader;
	MemoryContext caller = CurrentMemoryContext;
	MlcRender	rendered;

	*isnull = false;
	for (int i = 0; i < rule->template->ncolumns; i++)
		*isnull |= texts[i] == NULL;
	if (*isnull)
		return false;
	relation = open_relation(rule);
	if (relation == NULL)
		ereport(ERROR, (errcode(ERRCODE_UNDEFINED_TABLE), errmsg("relation with OID %u does not exist", rule->relid)));
	mlc_access_put_on(&disguise, rule);
	SPI_connect();
	loader = find_loader(rule, relation, false);
	for (int i = 0; i < rule->template->ncolumns; i++)
	{
		Datum		value = InputFunctionCall(&loader->input[i], texts[i],
											  loader->ioparams[i],
											  loader->typmods[i]);

		texts[i] = MemoryContextStrdup(caller,
									   OutputFunctionCall(&loader->output[i],
														  value));
	}
	SPI_finish();
	mlc_disguise_take_off(&disguise);
	table_close(relation, NoLock);
	rendered = mlc_key_render(rule->template, (const char *const *) texts, key);
	*isnull = rendered == MLC_RENDER_NULL;
	return rendered == MLC_RENDER_OK;
}
