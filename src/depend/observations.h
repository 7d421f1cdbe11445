/*-------------------------------------------------------------------------
 *
 * depend/observations.h
 *	  What a load has depended on, beside rows.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DEPEND_OBSERVATIONS_H
#define MLC_DEPEND_OBSERVATIONS_H

#include "postgres.h"

#include "analysis/sandbox.h"
#include "analysis/stable_exprs.h"
#include "depend/recording.h"

/* It lives in its recording's memory. */
typedef struct MlcObservations
{
	MemoryContext scratch;		/* reset after each event */
	struct metset_hash *met;	/* see mlc_observations_meet() */
	bool		unasked;		/* it is a plain statement, and no call of
								 * mlcache.query() */
	uint32		mark;			/* of the plans that it has judged */
	uint64		epoch;			/* mlc_scope_check_epoch of that mark */
	uint64		first_epoch;	/* and when it began */
	uint64		plans;			/* mlc_inval_plans when it began */
	int			keyed_traits;	/* what mlc_object_tags_keyed() has returned */
	const void *repeated;		/* the plan that started last, if it had run
								 * before */
	List	   *relations;		/* Oids, of all its plans */
	List	   *inner_relations;	/* those of the statements in its
									 * functions */

	MlcStableExprs values;
	bool		inner_clock;	/* not only its own plan reads the clock */
	Oid			reads_hidden;	/* a function that has an
								 * mlc_opaque_hidden_table() */
	bool		sees_role;
	bool		sees_zone;
	bool		runs_untrusted; /* code in C that a plain statement must not */
	bool		sees_database;	/* its name */
	List	   *overridden;		/* the names in the SET clauses of its
								 * functions */
	uint64		calendar;		/* mlc_datetime_input_reads() when it began */
	bool		makes_times;	/* of texts that may be "now" */

	List	   *sql_functions;	/* Oids */
	bool		runs_body;		/* of a function in SQL or PL/pgSQL */
	bool		runs_plpgsql;
	bool		runs_as_definer;
	List	   *frames;			/* its running calls in PL/pgSQL, the
								 * innermost last */
	List	   *cast_types;		/* Oids of the types that these may convert */

	int			error;			/* the SQLSTATE of the latest, or 0 */
	bool		error_repeats;	/* it is raised again for the same rows and
								 * settings */
	int			error_depth;	/* mlc_recording_depth where it was raised */
	bool		caught;
	bool		any_definition; /* it has used relations that are not known */
	bool		aborted;		/* a statement has ended in an error */

	bool		blamed;			/* its refusal names a function */
	bool		passing;		/* its refusal need not hold for the next load */
} MlcObservations;

/* What a load meets. */
typedef enum MlcMet
{
	MLC_MET_RELATION,
	MLC_MET_INNER_RELATION,
	MLC_MET_CALL,
	MLC_MET_FUNCTION,
	MLC_MET_INLINED,
	MLC_MET_DOMAINS,
	MLC_MET_COMPILED,
	MLC_MET_STATEMENT
} MlcMet;

/*
 * That of the innermost recording, while any open one may still be stored; or NULL.  The
 * innermost judges for all, since those around it were open during all that it has seen.
 */
static inline MlcObservations *
mlc_observations(void)
{
	foreach_recording(recording)
	{
		if (recording->refusal == NULL && !mlc_in_sandbox)
			return mlc_recording->observed;
	}
	return NULL;
}

/* Gives a recording that has just begun its own. */
extern void mlc_observations_attach(MlcRecording *recording);

/* Opens a recording that has one, as mlc_recording_begin_stamped() does. */
extern MlcRecording *mlc_observations_begin(MlcReasonCode (*stamped) (Relation relation));

/* May it have made a date or time of a text such as "now"? */
extern bool mlc_observations_has_read_now(const MlcObservations *observed);

/* True the first time for an Oid or an address. */
extern bool mlc_observations_meet(MlcObservations *observed, MlcMet kind, uint64 object);

/* Appends to one of its lists of Oids. */
extern void mlc_observations_append(MlcObservations *observed, List **oids, Oid oid);

/* Adds a tag that only DDL names to the open recordings, of whichever kind. */
extern void mlc_observations_add_definition(uint64 name);

/* The names of these, in the current context. */
extern uint64 *mlc_observations_definitions(const MlcObservations *observed, int *count);

/* If the innermost recording is refused, its reason names this function, unless it names one already. */
extern void mlc_observations_blame(Oid function);

/* An error is being raised.  Reads no catalog. */
extern void mlc_observations_error(const ErrorData *error);

/* A subtransaction inside the load has been rolled back.  Reads no catalog. */
extern void mlc_observations_rollback(void);

#endif							/* MLC_DEPEND_OBSERVATIONS_H */
