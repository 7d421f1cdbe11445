/*-------------------------------------------------------------------------
 *
 * rule/opaque.c
 *	  What is known of functions whose bodies cannot be read.
 *
 * STABLE does not say what a function depends on: to_char() reads formats, now()
 * the clock, and pg_get_viewdef() the catalogs.  Built-in functions are told apart
 * by name, and one that is not listed is not cached.
 *
 * A function in C can open a table without the executor, and libraries declare functions
 * IMMUTABLE that are not.  So a label is believed only for a library that is listed here, or
 * for which an administrator has vouched.  These functions go by their symbols, since anybody
 * who owns one can rename it or change its label.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "access/transam.h"
#include "base/catalog.h"
#include "base/compat.h"
#include "catalog/pg_language.h"
#include "catalog/pg_proc.h"
#include "catalog/pg_range.h"
#include "catalog/pg_type.h"
#include "model/glob.h"
#include "nodes/nodeFuncs.h"
#include "rule/inval.h"
#include "rule/opaque.h"
#include "rule/types.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/lsyscache.h"
#include "utils/syscache.h"
#include "utils/typcache.h"
#include "utils/varlena.h"

/* Built-in functions that are not immutable.  The first match decides. */
static const struct
{
	MlcOpaque	kind;
	const char *globs;
}			built_in[] =

{
	{MLC_OPAQUE_CLOCK, "now transaction_timestamp statement_timestamp age"},
	{MLC_OPAQUE_GETS_SETTING, "current_setting"},
	{MLC_OPAQUE_SETS_SETTING, "set_config"},
	{MLC_OPAQUE_SEQUENCE, "nextval currval lastval setval"},
	{MLC_OPAQUE_ACTS, "pg_advisory_* pg_try_advisory_* pg_notify setseed"},

	/* They make values of any type from text. */
	{MLC_OPAQUE_INPUT, "json_populate_record json_populate_recordset json_to_record json_to_recordset"},
	{MLC_OPAQUE_INPUT, "jsonb_populate_record jsonb_populate_recordset jsonb_to_record jsonb_to_recordset"},
	{MLC_OPAQUE_INPUT, "array_in domain_in range_in multirange_in record_in"},
	{MLC_OPAQUE_INPUT, "date_in time_in timetz_in timestamp_in timestamptz_in"},

	/* rule/uses.c puts the role into the scope. */
	{MLC_OPAQUE_HARMLESS, "current_user getpgusername session_user"},

	/*
	 * They depend on the formats in every key, or on the output of their
	 * arguments.
	 */
	{MLC_OPAQUE_HARMLESS, "date time timetz timestamp timestamptz timezone make_timestamptz extract date_part date_trunc"},
	{MLC_OPAQUE_HARMLESS, "date_add date_subtract generate_series in_range overlaps"},
	{MLC_OPAQUE_HARMLESS, "timestamptz_pl_interval timestamptz_mi_interval interval_pl_timestamptz"},
	{MLC_OPAQUE_HARMLESS, "date_??_timestamptz timestamp_??_timestamptz timestamptz_??_date timestamptz_??_timestamp"},
	{MLC_OPAQUE_HARMLESS, "date_cmp_timestamptz timestamp_cmp_timestamptz timestamptz_cmp_date timestamptz_cmp_timestamp"},
	{MLC_OPAQUE_HARMLESS, "to_char to_date to_number to_timestamp money numeric cash_in cash_out interval_in interval_out"},
	{MLC_OPAQUE_HARMLESS, "date_out timestamp_out timestamptz_out array_out range_out multirange_out record_out"},
	{MLC_OPAQUE_HARMLESS, "any*_in any*_out"},
	{MLC_OPAQUE_HARMLESS, "anytextcat textanycat array_to_string concat concat_ws format quote_literal quote_nullable"},
	{MLC_OPAQUE_HARMLESS, "convert convert_from convert_to length getdatabaseencoding pg_char_to_encoding pg_encoding_to_char"},
	{MLC_OPAQUE_HARMLESS, "to_json to_jsonb array_to_json row_to_json json_build_array json_build_object jsonb_build_array"},
	{MLC_OPAQUE_HARMLESS, "jsonb_build_object json_agg jsonb_agg json_agg_strict jsonb_agg_strict json_object_agg"},
	{MLC_OPAQUE_HARMLESS, "json_object_agg_strict json_object_agg_unique json_object_agg_unique_strict jsonb_path_*_tz"},
	{MLC_OPAQUE_HARMLESS, "xml xml_in xml_is_well_formed pg_typeof pg_column_size pg_collation_for pg_options_to_table"},
	{MLC_OPAQUE_HARMLESS, "pg_sleep pg_sleep_for pg_sleep_until"},

	/*
	 * A restart or a change of text search removes all read sets, and a load
	 * carries its enums.
	 */
	{MLC_OPAQUE_HARMLESS, "version"},
	{MLC_OPAQUE_HARMLESS, "enum_in enum_out enum_first enum_last enum_range regconfig* regdictionary* regtypeout"},
	{MLC_OPAQUE_HARMLESS, "get_current_ts_config to_tsvector json_to_tsvector jsonb_to_tsvector ts_headline ts_match_t?"},
	{MLC_OPAQUE_HARMLESS, "to_tsquery phraseto_tsquery plainto_tsquery websearch_to_tsquery ts_parse ts_token_type"},

	{MLC_OPAQUE_SERVER, "current_database current_schema current_schemas ts_debug jsonb_populate_record_valid"},
	{MLC_OPAQUE_SERVER, "pg_* _pg_* has_* acl* reg* to_reg* *_description format_type oidvectortypes fmgr_*_validator"},
	{MLC_OPAQUE_SERVER, "txid_* mxid_age inet_client_* inet_server_* system_user row_security_active *_to_xml*"},

	/* They convert to the client's encoding, which no key holds. */
	{MLC_OPAQUE_SERVER, "*send"},
};

/* Built-in functions whose result is not the same for everybody. */
static const struct
{
	int			sees;
	const char *globs;
}			personal[] =

{
	{MLC_SEES_ROLE, "current_user current_role getpgusername"},
	{MLC_SEES_LOGIN, "session_user"},
	{MLC_SEES_RIGHTS, "has_*_privilege pg_has_role pg_stat_get_activity row_security_active"},
	{MLC_SEES_SETTING, "current_setting pg_show_all_settings"},
	{MLC_SEES_SESSION, "system_user inet_client_* pg_backend_pid current_query currval lastval"},
	{MLC_SEES_UNKNOWN | MLC_SEES_ANY_TABLE, "*_to_xml* ts_stat ts_rewrite lo_* loread"},
};

/* Libraries whose labels are true, with the exceptions below.  The rest of contrib is VOLATILE throughout. */
#define JUDGED_LIBRARIES \
	"_int btree_gin btree_gist citext cube earthdistance fuzzystrmatch hstore isn ltree " \
	"pg_trgm pgcrypto pgxml postgis postgis_sfcgal seg tablefunc unaccent uuid-ossp vector"

/* They read statistics, files or a state of the session, draw numbers, or act.  No label and no setting helps. */
static const struct
{
	const char *library;
	const char *symbols;
}			unfit[] =

{
	{"isn", "*weak_input* *_in"},
	{"pg_trgm", "set_limit"},
	{"pgcrypto", "pg_gen_salt* pg_random_* pgp_*_encrypt_*"},
	{"pgxml", "xslt_process"},
	{"postgis", "*_estimated_extent _postgis_gserialized_* getTransactionID pgis_tablefromflatgeobuf"},
	{"tablefunc", "normal_rand"},
	{"uuid-ossp", "uuid_generate_v[14]*"},
};

/* The functions of PostGIS that may look up a coordinate system, and keep it for later calls. */
#define READS_SPATIAL_REF_SYS \
	"transform* geography_* geom_from_* geometry_to_json* *GeoJson* LWGEOM_as[GK]ML LWGEOM_in"

/* Ours that belong to a recording, or that bypass the cache under one. */
#define OWN_READS "get mget exists get_row fetch query explain_reads *record*"

char	   *mlc_trusted_libraries = NULL;

static bool
takes(Form_pg_proc form, Oid type)
{
	for (int i = 0; i < form->pronargs; i++)
		if (form->proargtypes.values[i] == type)
			return true;
	return false;
}

static MlcOpaque
judge_built_in(const char *name, Form_pg_proc form)
{
	if (form->provolatile == PROVOLATILE_IMMUTABLE)
		return MLC_OPAQUE_HARMLESS;
	for (int i = 0; i < (int) lengthof(built_in); i++)
		if (mlc_glob_match_any(built_in[i].globs, name))
			return built_in[i].kind;
	if (form->provolatile == PROVOLATILE_VOLATILE)
		return MLC_OPAQUE_VOLATILE;

	/*
	 * SQL cannot call it.  It serves a type, an operator or an aggregate,
	 * which is judged by itself.
	 */
	return takes(form, INTERNALOID) ? MLC_OPAQUE_HARMLESS : MLC_OPAQUE_UNLISTED;
}

/* ---- libraries ---- */

/* Cuts the directory, the version and the suffix off the name of a library's file. */
static char *
bare_name(char *file)
{
	char	   *name = last_dir_separator(file) ? last_dir_separator(file) + 1 : file;
	char	   *end = name;

	while (*end && *end != '.' && !(*end == '-' && isdigit((uint8) end[1])))
		end++;
	*end = '\0';
	return name;
}

static char *
text_of(HeapTuple function, AttrNumber column)
{
	bool		isnull;
	Datum		value = SysCacheGetAttr(PROCOID, function, column, &isnull);

	return isnull ? pstrdup("") : TextDatumGetCString(value);
}

#define library_of(function) bare_name(text_of(function, Anum_pg_proc_probin))
#define symbol_of(function) text_of(function, Anum_pg_proc_prosrc)

static bool
check_libraries(char **value, void **extra, GucSource source)
{
	char	   *copy = pstrdup(*value);
	List	   *names;
	bool		valid = SplitGUCList(copy, ',', &names);

	if (!valid)
		GUC_check_errdetail("Separate the names by commas.");
	list_free(names);
	pfree(copy);
	return valid;
}

/* Whoever keeps a verdict must judge again. */
static void
assign_libraries(const char *value, void *extra)
{
	mlc_inval_changes++;
}

void
mlc_opaque_define_setting(void)
{
	DefineCustomStringVariable("mlcache.trusted_libraries",
							   "Libraries whose IMMUTABLE and STABLE functions may be cached.",
							   "These must depend only on their arguments, on settings that a library defines, and on queries that they run at each call.",
							   &mlc_trusted_libraries, "",
							   PGC_SUSET, GUC_LIST_INPUT, check_libraries, assign_libraries, NULL);
}

static bool
is_vouched_for(const char *library)
{
	List	   *names;

	(void) SplitGUCList(pstrdup(mlc_trusted_libraries), ',', &names);
	foreach_ptr(char, name, names)
	{
		if (strcmp(bare_name(name), library) == 0)
			return true;
	}
	return false;
}

static bool
is_unfit(const char *library, HeapTuple function)
{
	for (int i = 0; i < (int) lengthof(unfit); i++)
		if (strcmp(unfit[i].library, library) == 0)
			return mlc_glob_match_any(unfit[i].symbols, symbol_of(function));
	return false;
}

/* ---- functions ---- */

/* Is it another name for a built-in function that gives all callers the same?  citext has such. */
static bool
is_harmless_alias(HeapTuple function)
{
	Oid			original = fmgr_internal_function(symbol_of(function));
	Form_pg_proc form = mlc_catalog_cached_form(PROCOID, original);

	return form && form->provolatile != PROVOLATILE_VOLATILE && mlc_opaque_sees(NameStr(form->proname)) == 0 &&
		judge_built_in(NameStr(form->proname), form) == MLC_OPAQUE_HARMLESS;
}

/* Is it another name for a built-in function that reads the session, such as current_setting()? */
static bool
is_personal_alias(HeapTuple function)
{
	char	   *original = get_func_name(fmgr_internal_function(symbol_of(function)));

	return original != NULL && mlc_opaque_sees(original) != 0;
}

MlcOpaque
mlc_opaque_judge(HeapTuple function)
{
	Form_pg_proc form = (Form_pg_proc) GETSTRUCT(function);
	bool		immutable = form->provolatile == PROVOLATILE_IMMUTABLE;
	char	   *library;
	bool		judged;

	if (form->oid < FirstNormalObjectId)
		return judge_built_in(NameStr(form->proname), form);

	/* Its parts are judged by themselves. */
	if (form->prokind == PROKIND_AGGREGATE)
		return MLC_OPAQUE_HARMLESS;
	library = library_of(function);
	if (strcmp(library, "mlcache") == 0 && mlc_glob_match_any(OWN_READS, NameStr(form->proname)))
		return MLC_OPAQUE_HARMLESS;
	judged = form->prolang == INTERNALlanguageId ? is_harmless_alias(function) :
		mlc_glob_match_any(JUDGED_LIBRARIES, library) || (immutable && strcmp(library, "mlcache") == 0);

	/* The parts of aggregates, which SQL cannot call, often have no label. */
	if (form->provolatile == PROVOLATILE_VOLATILE && !(judged && takes(form, INTERNALOID)))
		return MLC_OPAQUE_VOLATILE;
	if (takes(form, REGCLASSOID))
		return MLC_OPAQUE_UNKNOWN;
	if (is_unfit(library, function))
		return MLC_OPAQUE_UNTRUSTED;

	/* Such as crosstab() and populate_record() of hstore. */
	if (mlc_glob_match_any("hstore pgxml tablefunc", library) && (form->prorettype == RECORDOID || form->prorettype == ANYELEMENTOID))
		return MLC_OPAQUE_INPUT;
	if (judged || (form->prolang == ClanguageId && is_vouched_for(library)))
		return MLC_OPAQUE_HARMLESS;
	if (form->prolang == INTERNALlanguageId && is_personal_alias(function))
		return MLC_OPAQUE_UNKNOWN;
	if (immutable)
		return MLC_OPAQUE_UNTRUSTED;

	/* A type may borrow the input of a date, or a conversion for the client. */
	if (form->prolang == INTERNALlanguageId && mlc_glob_match_any("*in *out *recv *send", symbol_of(function)))
		return judge_built_in(symbol_of(function), form);
	return MLC_OPAQUE_UNKNOWN;
}

/* A copy of its row in pg_proc.  NULL if it is gone, or is a user's and has a body. */
static HeapTuple
find_opaque(Oid function)
{
	Oid			language = GetSysCacheOid1(PROCOID, Anum_pg_proc_prolang, ObjectIdGetDatum(function));

	return function < FirstNormalObjectId || language == ClanguageId || language == INTERNALlanguageId ?
		SearchSysCacheCopy1(PROCOID, ObjectIdGetDatum(function)) : NULL;
}

Oid
mlc_opaque_hidden_table(Oid function)
{
	HeapTuple	tuple = function >= FirstNormalObjectId ? find_opaque(function) : NULL;

	if (tuple == NULL || strcmp(library_of(tuple), "postgis") != 0 || !mlc_glob_match_any(READS_SPATIAL_REF_SYS, symbol_of(tuple)))
		return InvalidOid;
	return get_relname_relid(MLC_OPAQUE_HIDDEN_TABLE, ((Form_pg_proc) GETSTRUCT(tuple))->pronamespace);
}

bool
mlc_opaque_is_pure(Oid function)
{
	HeapTuple	tuple = find_opaque(function);
	Form_pg_proc form = tuple ? (Form_pg_proc) GETSTRUCT(tuple) : NULL;

	if (form == NULL || form->prokind != PROKIND_FUNCTION || form->provolatile == PROVOLATILE_VOLATILE ||
		mlc_opaque_judge(tuple) != MLC_OPAQUE_HARMLESS || takes(form, REGCLASSOID))
		return false;
	if (form->provolatile == PROVOLATILE_IMMUTABLE)
		return true;

	/* It may call the output function or a cast of any type. */
	for (int i = 0; i < form->pronargs; i++)
		if (form->proargtypes.values[i] != CSTRINGOID && get_typtype(form->proargtypes.values[i]) == TYPTYPE_PSEUDO)
			return false;

	/* The stable functions of other libraries may run queries. */
	if (function >= FirstNormalObjectId)
		return mlc_glob_match_any("pg_trgm unaccent", library_of(tuple));

	/* A time without a date gets the offset that its zone has today. */
	return form->prorettype != TIMETZOID && mlc_opaque_sees(NameStr(form->proname)) == 0;
}

/* ---- what the result cache refuses ---- */

/* Sets the reason that "arg" points to, and returns whether there is one. */
static bool
distrusts(Oid function, void *arg)
{
	return (*(const MlcReason **) arg = mlc_opaque_distrust(function)) != NULL;
}

static const MlcReason *
distrust_any(List *functions)
{
	const MlcReason *reason = NULL;

	for (int i = 0; reason == NULL && i < list_length(functions); i++)
		reason = mlc_opaque_distrust(list_nth_oid(functions, i));
	return reason;
}

const MlcReason *
mlc_opaque_distrust(Oid function)
{
	HeapTuple	tuple = function >= FirstNormalObjectId ? find_opaque(function) : NULL;
	Form_pg_proc form;
	MlcOpaque	kind;
	char	   *library;

	if (tuple == NULL)
		return NULL;
	form = (Form_pg_proc) GETSTRUCT(tuple);
	if (form->prokind == PROKIND_AGGREGATE)
		return distrust_any(mlc_catalog_aggregate(function));
	kind = mlc_opaque_judge(tuple);
	if (kind != MLC_OPAQUE_UNTRUSTED && kind != MLC_OPAQUE_UNKNOWN)
		return NULL;
	library = library_of(tuple);
	if (form->prolang != ClanguageId || takes(form, REGCLASSOID) || mlc_glob_match_any(JUDGED_LIBRARIES " mlcache", library))
		return mlc_reason(MLC_WHY_C_FUNCTION, NameStr(form->proname));
	return mlc_reason(MLC_WHY_UNTRUSTED_LIBRARY, library, NameStr(form->proname));
}

/* Built-in functions such as to_json() and array_position() call these, and no tree shows it. */
static const MlcReason *
distrust_type(Oid type, bool with_input)
{
	List	   *parts = type >= FirstNormalObjectId ? mlc_type_parts(type).types : NIL;
	List	   *functions = NIL;
	ListCell   *lc;

	foreach(lc, parts)
	{
		Datum		part = ObjectIdGetDatum(lfirst_oid(lc));
		const TypeCacheEntry *known = lookup_type_cache(lfirst_oid(lc), TYPECACHE_EQ_OPR | TYPECACHE_CMP_PROC | TYPECACHE_HASH_PROC);

		functions = lappend_oid(functions, GetSysCacheOid1(TYPEOID, Anum_pg_type_typoutput, part));
		if (with_input)
			functions = lappend_oid(functions, GetSysCacheOid1(TYPEOID, Anum_pg_type_typinput, part));
		if (known->typtype == TYPTYPE_RANGE)
			functions = lappend_oid(functions, GetSysCacheOid1(RANGETYPE, Anum_pg_range_rngcanonical, part));
		functions = list_concat(functions, list_make4_oid(get_opcode(known->eq_opr), known->cmp_proc, known->hash_proc, known->typsubscript));
	}
	return distrust_any(functions);
}

const MlcReason *
mlc_opaque_distrust_type(Oid type)
{
	return distrust_type(type, true);
}

static const MlcReason *
distrust_columns(List *types)
{
	const MlcReason *reason = NULL;

	for (int i = 0; reason == NULL && i < list_length(types); i++)
		reason = distrust_type(list_nth_oid(types, i), true);
	return reason;
}

const MlcReason *
mlc_opaque_distrust_node(Node *node)
{
	const MlcReason *reason = NULL;

	if (check_functions_in_node(node, distrusts, (void *) &reason))
		return reason;
	switch (nodeTag(node))
	{
		case T_SortGroupClause:
			return distrust_any(list_make2_oid(get_opcode(((SortGroupClause *) node)->eqop), get_opcode(((SortGroupClause *) node)->sortop)));
		case T_RangeTblFunction:
			return distrust_columns(((RangeTblFunction *) node)->funccoltypes);
		case T_TableFunc:
			return distrust_columns(((TableFunc *) node)->coltypes);
		case T_Aggref:
		case T_Const:
		case T_Param:
		case T_RelabelType:
		case T_RowExpr:
		case T_Var:
		case T_WindowFunc:
			return distrust_type(exprType(node), false);
		case T_CoerceViaIO:
		case T_FuncExpr:
		case T_OpExpr:
			return distrust_type(exprType(node), true);
		default:
			return MLC_IS_JSON_QUERY(node) ? distrust_type(exprType(node), true) : NULL;
	}
}

int
mlc_opaque_sees(const char *name)
{
	for (int i = 0; i < (int) lengthof(personal); i++)
		if (mlc_glob_match_any(personal[i].globs, name))
			return personal[i].sees;
	return 0;
}
