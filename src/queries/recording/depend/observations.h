/*-------------------------------------------------------------------------
 *
 * queries/recording/depend/observations.h
 *	  What a load has depended on, beside rows.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DEPEND_OBSERVATIONS_H
#define MLC_DEPEND_OBSERVATIONS_H

#include "postgres.h"

#include "queries/recording/analysis/sandbox.h"
#include "queries/recording/analysis/stable_exprs.h"
#include "queries/recording/depend/recording.h"

/* What the judge has seen of one load.  Lives in the recording's memory. */
typedef struct MlcObservations
{
	MemoryContext scratch;		/* reset after each event */
	struct metset_hash *met;	/* see mlc_observations_meet() */
	bool		is_plain;		/* a plain statement, not mlcache.query() */

	/* The load's plans */
	uint32		mark;			/* put on the plans that have been judged */
	uint64		epoch;			/* mlc_scope_check_epoch of that mark */
	uint64		plans;			/* mlc_inval_plans at the start */
	int			keyed_traits;	/* result of mlc_object_tags_keyed() */
	const void *repeated;		/* the latest plan, if it had run before */
	List	   *relations;		/* Oids of the relations of all plans */
	List	   *inner_relations;	/* those of plans inside functions */

	/* What the load takes from the clock and the session */
	MlcStableExprs values;		/* see
								 * queries/recording/analysis/stable_exprs.h */
	bool		inner_clock;	/* the clock is read outside the top plan */
	Oid			reads_hidden;	/* a function that has an
								 * mlc_opaque_hidden_table() */
	bool		sees_role;		/* reads current_user or session_user */
	bool		sees_any_setting;	/* runs code that may read any */
	bool		runs_untrusted; /* C code that a plain statement must not run */
	bool		sees_database;	/* reads the database's name */
	List	   *overridden;		/* names in the SET clauses of functions */
	uint64		calendar;		/* mlc_datetime_input_reads() at the start */
	bool		has_current_date;	/* a plan has that keyword */
	bool		makes_times;	/* converts texts that may be "now" */

	/* The load's functions */
	List	   *sql_functions;	/* Oids of those in SQL */
	bool		runs_body;		/* one is in SQL or PL/pgSQL */
	bool		runs_plpgsql;	/* one is in PL/pgSQL */
	bool		runs_as_definer;	/* one is SECURITY DEFINER */
	List	   *frames;			/* running PL/pgSQL calls, innermost last */
	List	   *cast_types;		/* Oids of the types that these may convert */

	/* Errors inside the load */
	int			error;			/* SQLSTATE of the latest, or 0 */
	bool		error_repeats;	/* the same rows and settings raise it again */
	int			error_depth;	/* mlc_recording_depth of that error */
	bool		caught;			/* a subtransaction was rolled back */
	bool		any_definition; /* unknown relations were used */
	bool		aborted;		/* a statement has ended in an error */

	/* The recording's refusal */
	bool		blamed;			/* mentions a function */
	bool		passing;		/* need not hold for the next load */
} MlcObservations;

/* The kinds of object that mlc_observations_meet() keeps apart. */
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
 * Returns the observations of the innermost recording, or NULL in the sandbox and when no open
 * recording may still be stored.  The innermost judges for all, since the outer ones were open
 * during all that it has seen.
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

/* Gives a recording that has just begun its observations and its budget. */
extern void mlc_observations_attach(MlcRecording *recording);

/* Opens a recording with mlc_recording_begin_stamped(), and attaches its observations. */
extern MlcRecording *mlc_observations_begin(MlcReasonCode (*relation_obstacle) (Relation relation));

/* May the load have made a date or time of a text such as "now"? */
extern bool mlc_observations_has_read_now(const MlcObservations *observed);

/* Notes that the load has met an object, given by Oid or address.  True the first time. */
extern bool mlc_observations_meet(MlcObservations *observed, MlcMet kind, uint64 object);

/* Appends to one of the Oid lists in "observed", in the recording's memory. */
extern void mlc_observations_append(MlcObservations *observed, List **oids, Oid oid);

/* Adds a tag that only DDL invalidates to all open recordings. */
extern void mlc_observations_add_definition(uint64 tag);

/* Returns a stamped load's tags from mlc_observations_add_definition(), in the current context. */
extern uint64 *mlc_observations_definitions(const MlcObservations *observed, int *count);

/*
 * If the innermost recording is of a plain statement and is refused, adds this function to its
 * reason, unless one was added already.  Needs an open recording.
 */
extern void mlc_observations_blame(Oid function);

/* Notes an error that is being raised, in case the load catches it.  Reads no catalog. */
extern void mlc_observations_error(const ErrorData *error);

/*
 * Call this when a subtransaction inside a load has been rolled back.  Refuses the recordings
 * whose tags do not cover the cause.  Reads no catalog.
 */
extern void mlc_observations_rollback(void);

#endif							/* MLC_DEPEND_OBSERVATIONS_H */
