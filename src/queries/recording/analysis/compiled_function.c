/*-------------------------------------------------------------------------
 *
 * queries/recording/analysis/compiled_function.c
 *	  Tells whether a compiled function of PL/pgSQL is what a new session would get.
 *
 * The types of a function's variables are looked up once in a session, under the
 * search path and the columns of that time.  To learn whether they still hold, we
 * compile the function once more and compare.  PL/pgSQL caches a function for each
 * collation of its arguments, so asking for a collation that does not exist gives
 * us a copy of our own.
 *
 * Locks: none of ours.  The compiler runs in the sandbox.
 *
 * Must not: replace or change the compiled function that the session runs.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/compat.h"
#include "catalog/namespace.h"
#include "catalog/pg_proc.h"
#include "common/hashfn.h"
#include "miscadmin.h"
#include "nodes/makefuncs.h"
#include "queries/recording/analysis/compiled_function.h"
#include "queries/recording/analysis/sandbox.h"
#include "rule/inval.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/syscache.h"

#define NO_COLLATION PG_UINT32_MAX
#define CACHE_SLOTS 256

typedef PLpgSQL_function *(*PlpgsqlCompiler) (FunctionCallInfo call, bool for_validator);

/* The argument of compile_again(). */
typedef struct Recompilation
{
	const PLpgSQL_function *function;	/* in: what the session runs */
	bool		same;			/* out: a fresh copy agrees */
} Recompilation;

Oid
mlc_compiled_type(const PLpgSQL_datum *variable)
{
	const PLpgSQL_rec *record = (const PLpgSQL_rec *) variable;

	if (variable->dtype == PLPGSQL_DTYPE_VAR)
		return ((const PLpgSQL_var *) variable)->datatype->typoid;
	if (variable->dtype != PLPGSQL_DTYPE_REC)
		return InvalidOid;
	if (record->datatype != NULL)
		return record->datatype->typoid;
	return record->rectypeid;
}

/* Do two variables agree in kind, type, typmod and collation? */
static bool
is_same_variable(const PLpgSQL_datum *kept, const PLpgSQL_datum *fresh)
{
	const PLpgSQL_type *kept_type;
	const PLpgSQL_type *fresh_type;

	if (kept->dtype != fresh->dtype || mlc_compiled_type(kept) != mlc_compiled_type(fresh))
		return false;
	if (kept->dtype != PLPGSQL_DTYPE_VAR)
		return true;
	kept_type = ((const PLpgSQL_var *) kept)->datatype;
	fresh_type = ((const PLpgSQL_var *) fresh)->datatype;
	if (kept_type->atttypmod != fresh_type->atttypmod)
		return false;

	/* NO_COLLATION shows where a variable inherits the call's collation. */
	return kept_type->collation == fresh_type->collation || fresh_type->collation == NO_COLLATION;
}

/* Do two compilations of a function agree in their options and variables? */
static bool
is_same_function(const PLpgSQL_function *kept, const PLpgSQL_function *fresh)
{
	if (fresh->ndatums != kept->ndatums)
		return false;
	if (fresh->resolve_option != kept->resolve_option)
		return false;
	if (fresh->print_strict_params != kept->print_strict_params)
		return false;
	for (int i = 0; i < kept->ndatums; i++)
	{
		if (!is_same_variable(kept->datums[i], fresh->datums[i]))
			return false;
	}
	return true;
}

/* Compiles a copy of the function and compares the two.  May raise any compiler error. */
static void
compile_again(void *arg)
{
	static PlpgsqlCompiler compile = NULL;
	Recompilation *again = arg;
	const PLpgSQL_function *kept = again->function;
	FmgrInfo	callee = {.fn_oid = kept->fn_oid,.fn_mcxt = CurrentMemoryContext};
	List	   *arguments = NIL;
	PLpgSQL_function *fresh;

	LOCAL_FCINFO(call, 0);

	Assert(mlc_in_sandbox);

	if (compile == NULL)
		compile = (PlpgsqlCompiler) load_external_function("$libdir/plpgsql", "plpgsql_compile",
														   true, NULL);

	/* A polymorphic function takes its types from the call. */
	for (int i = 0; i < kept->fn_nargs; i++)
	{
		Oid			type = mlc_compiled_type(kept->datums[kept->fn_argvarnos[i]]);

		arguments = lappend(arguments, makeNullConst(type, -1, InvalidOid));
	}
	callee.fn_expr = (Node *) makeFuncExpr(kept->fn_oid, kept->fn_rettype, arguments,
										   InvalidOid, InvalidOid, COERCE_EXPLICIT_CALL);
	InitFunctionCallInfoData(*call, &callee, 0, NO_COLLATION, NULL, NULL);
	fresh = compile(call, false);
	Assert(fresh != kept);

	/* Make the copy look stale, so that the next comparison compiles anew. */
	MLC_COMPILED_XMIN(fresh) = InvalidTransactionId;
	again->same = is_same_function(kept, fresh);
}

static uint64
hash_string_into(uint64 hash, const char *string)
{
	return hash_bytes_extended((const unsigned char *) string, (int) strlen(string), hash);
}

bool
mlc_compiled_is_current(const PLpgSQL_function *function)
{
	/*
	 * Compiling is slow, so remember each function that has passed, by a hash
	 * that also covers what the compiler reads.
	 */
	static uint64 known_current[CACHE_SLOTS];
	const uint64 parts[] = {(uintptr_t) function, function->fn_oid, GetUserId(), mlc_inval_changes};
	uint64		hash = hash_bytes_extended((const unsigned char *) parts, sizeof(parts), 0);
	Recompilation again = {function, false};

	hash = hash_string_into(hash, namespace_search_path);
	hash = hash_string_into(hash, GetConfigOption("plpgsql.variable_conflict", false, false));
	hash = hash_string_into(hash, GetConfigOption("plpgsql.print_strict_params", false, false));
	if (known_current[hash % CACHE_SLOTS] == hash)
		return true;
	if (mlc_sandbox_try(compile_again, &again) == 0 && again.same)
		known_current[hash % CACHE_SLOTS] = hash;
	return known_current[hash % CACHE_SLOTS] == hash;
}

bool
mlc_compiled_copies_types(Oid function)
{
	HeapTuple	row = SearchSysCacheCopy1(PROCOID, ObjectIdGetDatum(function));
	const char *body;
	bool		isnull;

	if (row == NULL)
		return true;
	body = TextDatumGetCString(SysCacheGetAttr(PROCOID, row, Anum_pg_proc_prosrc, &isnull));
	for (const char *at = strchr(body, '%'); at != NULL; at = strchr(at, '%'))
	{
		at += 1 + strspn(at + 1, " \t\n\r\f\v");
		if (pg_strncasecmp(at, "type", strlen("type")) == 0)
			return true;

		/* TYPE may follow a comment. */
		if (strncmp(at, "--", 2) == 0 || strncmp(at, "/*", 2) == 0)
			return true;
	}
	return false;
}
