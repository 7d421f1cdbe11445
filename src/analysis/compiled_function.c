/*-------------------------------------------------------------------------
 *
 * analysis/compiled_function.c
 *	  What a function in PL/pgSQL holds since this session has compiled it.
 *
 * The types of its variables are looked up once a session, under the search path and the columns of
 * that day.  To learn whether a new session would find the same, it is compiled once more.  PL/pgSQL
 * keeps a function for each collation of its arguments, so that copy gets one which does not exist.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "analysis/compiled_function.h"
#include "analysis/sandbox.h"
#include "base/compat.h"
#include "catalog/namespace.h"
#include "catalog/pg_proc.h"
#include "common/hashfn.h"
#include "miscadmin.h"
#include "nodes/makefuncs.h"
#include "rule/inval.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/syscache.h"

#define NO_COLLATION PG_UINT32_MAX
#define COMPARED 256

typedef PLpgSQL_function * (*PlpgsqlCompiler) (FunctionCallInfo call, bool for_validator);

typedef struct Recompilation
{
	const		PLpgSQL_function *function;
	bool		same;
} Recompilation;

Oid
mlc_compiled_type(const PLpgSQL_datum * variable)
{
	const		PLpgSQL_rec *record = (const PLpgSQL_rec *) variable;

	if (variable->dtype == PLPGSQL_DTYPE_VAR)
		return ((const PLpgSQL_var *) variable)->datatype->typoid;
	if (variable->dtype == PLPGSQL_DTYPE_REC)
		return record->datatype ? record->datatype->typoid : record->rectypeid;
	return InvalidOid;
}

static bool
is_same_variable(const PLpgSQL_datum * kept, const PLpgSQL_datum * fresh)
{
	const		PLpgSQL_type *was;
	const		PLpgSQL_type *is;

	if (kept->dtype != fresh->dtype || mlc_compiled_type(kept) != mlc_compiled_type(fresh))
		return false;
	if (kept->dtype != PLPGSQL_DTYPE_VAR)
		return true;
	was = ((const PLpgSQL_var *) kept)->datatype;
	is = ((const PLpgSQL_var *) fresh)->datatype;
	return was->atttypmod == is->atttypmod && (was->collation == is->collation || is->collation == NO_COLLATION);
}

static void
compile_again(void *arg)
{
	static PlpgsqlCompiler compile = NULL;
	Recompilation *again = arg;
	const		PLpgSQL_function *kept = again->function;
	FmgrInfo	callee = {.fn_oid = kept->fn_oid,.fn_mcxt = CurrentMemoryContext};
	List	   *arguments = NIL;
	PLpgSQL_function *fresh;

	LOCAL_FCINFO(call, 0);

	if (compile == NULL)
		compile = (PlpgsqlCompiler) load_external_function("$libdir/plpgsql", "plpgsql_compile", true, NULL);

	/* A polymorphic function takes its types from the call. */
	for (int i = 0; i < kept->fn_nargs; i++)
		arguments = lappend(arguments, makeNullConst(mlc_compiled_type(kept->datums[kept->fn_argvarnos[i]]), -1, InvalidOid));
	callee.fn_expr = (Node *) makeFuncExpr(kept->fn_oid, kept->fn_rettype, arguments, InvalidOid, InvalidOid, COERCE_EXPLICIT_CALL);
	InitFunctionCallInfoData(*call, &callee, 0, NO_COLLATION, NULL, NULL);
	fresh = compile(call, false);
	Assert(fresh != kept);

	/* So the next copy replaces this one. */
	MLC_COMPILED_XMIN(fresh) = InvalidTransactionId;
	again->same = fresh->ndatums == kept->ndatums && fresh->resolve_option == kept->resolve_option &&
		fresh->print_strict_params == kept->print_strict_params;
	for (int i = 0; again->same && i < kept->ndatums; i++)
		again->same = is_same_variable(kept->datums[i], fresh->datums[i]);
}

static uint64
add_string(uint64 hash, const char *string)
{
	return hash_bytes_extended((const unsigned char *) string, (int) strlen(string), hash);
}

bool
mlc_compiled_is_current(const PLpgSQL_function * function)
{
	/*
	 * Hashes of the functions that were the same, with all that the compiler
	 * reads.
	 */
	static uint64 compared[COMPARED];
	const uint64 parts[] = {(uintptr_t) function, function->fn_oid, GetUserId(), mlc_inval_changes};
	uint64		hash = hash_bytes_extended((const unsigned char *) parts, sizeof(parts), 0);
	Recompilation again = {function, false};

	hash = add_string(hash, namespace_search_path);
	hash = add_string(hash, GetConfigOption("plpgsql.variable_conflict", false, false));
	hash = add_string(hash, GetConfigOption("plpgsql.print_strict_params", false, false));
	if (compared[hash % COMPARED] != hash && mlc_sandbox_try(compile_again, &again) == 0 && again.same)
		compared[hash % COMPARED] = hash;
	return compared[hash % COMPARED] == hash;
}

bool
mlc_compiled_copies_types(Oid function)
{
	HeapTuple	row = SearchSysCacheCopy1(PROCOID, ObjectIdGetDatum(function));
	bool		isnull;

	if (row == NULL)
		return true;
	for (const char *at = TextDatumGetCString(SysCacheGetAttr(PROCOID, row, Anum_pg_proc_prosrc, &isnull)); (at = strchr(at, '%')) != NULL;)
	{
		at += 1 + strspn(at + 1, " \t\n\r\f\v");
		if (pg_strncasecmp(at, "type", strlen("type")) == 0 || strncmp(at, "--", 2) == 0 || strncmp(at, "/*", 2) == 0)
			return true;
	}
	return false;
}
