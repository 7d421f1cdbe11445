/*-------------------------------------------------------------------------
 *
 * ddl/drift.c
 *	  Finds loaders and filters that no longer mean what their text says.
 *
 * A bound query stays with its tables and functions when they are renamed.  If others then take
 * their names, the same text would give another query.  So the text is parsed again, and both
 * queries are compared as PostgreSQL prints them.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/dry_run.h"
#include "base/subxact.h"
#include "ddl/drift.h"
#include "ddl/locks.h"
#include "miscadmin.h"

typedef struct DriftCall
{
	const MlcRule *rule;
	MlcBoundKind kind;
	bool		differs;		/* the result */
} DriftCall;

/* A dump or an ALTER TABLE parses the printed query again, which can move its casts. */
static char *
reprinted(const MlcRule *rule, const MlcBoundSource *source, const char *text)
{
	return mlc_bound_deparse(rule, mlc_bound_reparse(source, text));
}

static void
compare(void *arg)
{
	DriftCall  *call = arg;
	const MlcRule *rule = call->rule;
	MlcBoundSource *source = mlc_bound_source(rule, call->kind);
	char	   *written;
	char	   *bound;

	mlc_locks_limit_waits(1);
	written = mlc_bound_deparse(rule, mlc_bound_parse(source));
	bound = mlc_bound_deparse(rule, mlc_bound_query(rule, call->kind));
	if (!OidIsValid(mlc_bound_function(rule, call->kind)))
		call->differs = true;
	else if (strcmp(written, bound) != 0)
		call->differs = strcmp(reprinted(rule, source, written), reprinted(rule, source, bound)) != 0;

	/* Our own timeout must not reach the user's statement. */
	CHECK_FOR_INTERRUPTS();
}

static void
compare_and_unlock(void *call)
{
	mlc_dry_run(compare, call);
}

MlcDrift
mlc_drift_of(const MlcRule *rule, MlcBoundKind kind)
{
	DriftCall	call = {.rule = rule,.kind = kind};
	MlcDrift	drift = {0};
	ErrorData  *error;

	if (rule->document || mlc_bound_text(rule, kind) == NULL)
		return drift;
	error = mlc_subxact_try(compare_and_unlock, &call);
	if (error == NULL)
		drift.differs = call.differs;
	else if (!mlc_subxact_is_transient(error))
		drift.error = error;
	return drift;
}
