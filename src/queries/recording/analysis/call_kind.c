/*-------------------------------------------------------------------------
 *
 * queries/recording/analysis/call_kind.c
 *	  What the call of one function means to a load, apart from what its body runs.
 *
 * A function in SQL or PL/pgSQL is classified by its language alone, since its
 * statements are judged when they run.  Built-in functions and those in C are
 * opaque, and are classified by what rule/opaque.c knows of them.  Any other
 * language is an obstacle.
 *
 * Locks: none of ours.
 *
 * Must not: remember the kind of a function that is not built in; DDL may change
 * it.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "access/transam.h"
#include "catalog/pg_language.h"
#include "catalog/pg_proc.h"
#include "catalog/pg_type.h"
#include "model/glob.h"
#include "queries/recording/analysis/call_kind.h"
#include "rule/opaque.h"
#include "rule/uses.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"
#include "utils/syscache.h"

/* Built-in functions that show the state of their session, beside those of mlc_opaque_sees(). */
#define SESSION_STATE \
	"pg_client_encoding pg_cursor pg_listening_channels pg_my_temp_schema pg_prepared_statement"

static bool
is_written_in_c(Form_pg_proc form)
{
	return form->prolang == ClanguageId || form->prolang == INTERNALlanguageId;
}

/* Is the function labelled VOLATILE, and may its author have meant that? */
static bool
counts_as_volatile(Form_pg_proc form)
{
	if (form->provolatile != PROVOLATILE_VOLATILE)
		return false;

	/* Nobody labels the parts of an aggregate, which SQL cannot call. */
	return form->pronargs == 0 || form->proargtypes.values[0] != INTERNALOID;
}

/* Classifies a built-in function that is no obstacle. */
static MlcCallKind
classify_built_in(Form_pg_proc form)
{
	int			sees = mlc_opaque_sees(NameStr(form->proname));

	Assert(form->oid < FirstNormalObjectId);

	if (sees & MLC_SEES_ROLE)
		return MLC_CALLS_ROLE;
	if (sees & MLC_SEES_LOGIN)
		return MLC_CALLS_LOGIN;
	if (mlc_uses_needs_today(form))
		return MLC_CALLS_TODAY;
	return MLC_CALLS_PURE;
}

/* The part of classify() for a function that is built in or written in C. */
static MlcCallKind
classify_opaque(HeapTuple row, MlcReasonCode *why)
{
	Form_pg_proc form = (Form_pg_proc) GETSTRUCT(row);
	MlcOpaque	opaque = mlc_opaque_judge(row);
	bool		built_in = form->oid < FirstNormalObjectId;

	if (built_in && strcmp(NameStr(form->proname), "pg_has_role") == 0)
		return MLC_CALLS_MEMBERSHIP;
	if (form->oid == F_CURRENT_SCHEMA)
		return MLC_CALLS_SCHEMA;
	if (form->oid == F_CURRENT_DATABASE)
		return MLC_CALLS_DATABASE;
	if (form->oid == F_NOW || form->oid == F_TRANSACTION_TIMESTAMP)
		return MLC_CALLS_NOW;
	if (built_in && opaque == MLC_OPAQUE_GETS_SETTING)
		return MLC_CALLS_SETTING;
	if (opaque == MLC_OPAQUE_INPUT)
		return MLC_CALLS_INPUT;
	if (opaque == MLC_OPAQUE_CLOCK && form->prolang == SQLlanguageId)
		return MLC_CALLS_TODAY;

	*why = mlc_uses_obstacle(opaque);
	if (*why != MLC_WHY_NONE)
	{
		if (opaque == MLC_OPAQUE_CLOCK)
			return MLC_CALLS_CLOCK;
		return MLC_CALLS_OBSTACLE;
	}
	if (counts_as_volatile(form))
	{
		*why = mlc_uses_obstacle(MLC_OPAQUE_VOLATILE);
		return MLC_CALLS_VOLATILE;
	}

	/* Storage can change without a write, and a logged row does not show it. */
	if (form->oid == F_PG_COLUMN_SIZE)
	{
		*why = MLC_WHY_READS_STORAGE;
		return MLC_CALLS_VOLATILE;
	}
	if (built_in)
		return classify_built_in(form);
	return MLC_CALLS_PURE;
}

/*
 * Classifies a row of pg_proc.  For the kinds that may refuse a load, sets *why to
 * a reason that takes the function's name.
 */
static MlcCallKind
classify(HeapTuple row, MlcReasonCode *why)
{
	Form_pg_proc form = (Form_pg_proc) GETSTRUCT(row);
	const char *language;

	if (form->oid >= FirstNormalObjectId && form->prokind == PROKIND_AGGREGATE)
		return MLC_CALLS_AGGREGATE;
	if (form->oid < FirstNormalObjectId || is_written_in_c(form))
		return classify_opaque(row, why);
	if (form->prolang == SQLlanguageId)
		return MLC_CALLS_SQL;
	language = get_language_name(form->prolang, true);
	if (language != NULL && strcmp(language, "plpgsql") == 0)
		return MLC_CALLS_PLPGSQL;
	*why = MLC_WHY_LANGUAGE;
	return MLC_CALLS_OBSTACLE;
}

MlcCallKind
mlc_call_kind(Oid function, const MlcReason **reason)
{
	/*
	 * Every call in every plan comes here, so remember the kinds that need no
	 * reason.  0: not known yet.
	 */
	static uint8 built_in[FirstNormalObjectId];
	MlcReasonCode why = MLC_WHY_NONE;
	MlcCallKind kind;
	HeapTuple	row;

	if (function < FirstNormalObjectId && built_in[function] != 0)
		return (MlcCallKind) built_in[function];
	row = SearchSysCache1(PROCOID, ObjectIdGetDatum(function));
	if (row == NULL)
	{
		if (reason)
			*reason = mlc_reason(MLC_WHY_DROPPED_FUNCTION);
		return MLC_CALLS_OBSTACLE;
	}
	kind = classify(row, &why);
	Assert((why != MLC_WHY_NONE) == (kind >= MLC_CALLS_CLOCK));
	if (why && reason)
		*reason = mlc_reason(why, NameStr(((Form_pg_proc) GETSTRUCT(row))->proname));
	if (why == MLC_WHY_NONE && function < FirstNormalObjectId)
		built_in[function] = (uint8) kind;
	ReleaseSysCache(row);
	return kind;
}

int
mlc_call_kind_sees(Oid function)
{
	HeapTuple	row = SearchSysCacheCopy1(PROCOID, ObjectIdGetDatum(function));
	Form_pg_proc form;

	if (row == NULL)
		return MLC_SEES_UNKNOWN;
	form = (Form_pg_proc) GETSTRUCT(row);
	if (function >= FirstNormalObjectId)
	{
		if (is_written_in_c(form) && form->provolatile == PROVOLATILE_IMMUTABLE)
			return 0;
		return MLC_SEES_UNKNOWN;
	}
	if (mlc_glob_match_any(SESSION_STATE, NameStr(form->proname)))
		return MLC_SEES_SESSION;
	return mlc_opaque_sees(NameStr(form->proname));
}
