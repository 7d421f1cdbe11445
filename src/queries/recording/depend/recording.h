/*-------------------------------------------------------------------------
 *
 * queries/recording/depend/recording.h
 *	  What the loads under way in this session have read.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DEPEND_RECORDING_H
#define MLC_DEPEND_RECORDING_H

#include "postgres.h"

#include "base/reason.h"
#include "nodes/pg_list.h"
#include "queries/shared/directory.h"
#include "utils/hsearch.h"
#include "utils/relcache.h"

/* What is loaded.  The opener may narrow the kind before anything runs. */
typedef enum MlcRecordingKind
{
	/* From mlc_recording_begin_stamped() */
	MLC_RECORDING_RESULT,		/* an entry of the result cache */
	MLC_RECORDING_FOLDS,		/* the calls that the planner computes */

	/* From mlc_recording_begin_scoped() */
	MLC_RECORDING_READ_SET,		/* a query, a function or a page */
	MLC_RECORDING_DOCUMENT,		/* the read set of a document */
	MLC_RECORDING_FETCH			/* a result of mlcache.fetch() */
} MlcRecordingKind;

/*
 * The dependencies of one load.  A stamped recording is for the result cache, whose entries are
 * checked against stamps.  Any other has a key that was made before the load, with a scope.
 */
typedef struct MlcRecording
{
	MlcRecordingKind kind;
	struct MlcRecording *outer; /* the next on the stack, or NULL */
	MemoryContext context;		/* deleted when the recording ends */
	SubTransactionId subxact;	/* in which the recording began */
	int			depth;			/* mlc_recording_depth of the top statements */
	uint64		serial;			/* larger for a later recording, never 0 */
	struct MlcNamedLoad *named; /* an application's function or page, or NULL */
	uint64		since;			/* see queries/shared/directory.h */
	uint64		meanings;		/* mlc_inval_meanings at the start */
	const void *keyed_plan;		/* see mlc_object_tags_keyed(); or NULL */
	struct tagtable_hash *tags; /* the tags so far, with their columns */
	int			rows;			/* how many tags are of returned rows */
	const MlcReason *refusal;	/* why the load must not be stored, or NULL */

	/* Set by whoever has opened the recording */
	bool		has_ttl;		/* the load may read the clock */
	bool		has_path;		/* the key holds search_path anyway */
	bool		ignores_rows;	/* scans give neither tags nor spans */
	bool		is_tentative;	/* the statement runs again after a refusal */
	List	   *scope;			/* MlcScopeItems that the key holds */
	List	   *fixed;			/* further items, which the load must not set */

	struct MlcScopeCheck *scope_check;	/* the scope check; NULL if stamped */
	struct MlcBudget *budget;	/* see queries/recording/depend/budget.h */
	struct MlcObservations *observed;	/* what the judge has seen */
	bool		has_unfollowed; /* a read could not be followed, if lenient */
	List	   *only;			/* for a document, the Oids of the root tables
								 * whose tags are kept */
	bool		reads_table;	/* the load has used a relation */
	bool		runs_code;		/* has called a function that is not built in */
	bool		overtaken;		/* a change has prevented the registration */

	/*
	 * NULL unless the recording is stamped.  Returns why the writes to a
	 * relation are not stamped, or MLC_WHY_NONE.
	 */
	MlcReasonCode (*relation_obstacle) (Relation relation);
	struct MlcRecheckQuals *quals;	/* quals for rechecks, or NULL */
	bool		is_tested;		/* those quals cover the tags now being added */
	bool		has_spans;		/* scans get spans; see
								 * queries/recording/clock/span.h */
	List	   *spans;			/* the ClockSpans kept so far */
} MlcRecording;

/* The innermost open recording, or NULL. */
extern MlcRecording *mlc_recording;

/* Declares "each", and loops over the open recordings from the innermost outwards. */
/* NOLINTBEGIN(bugprone-macro-parentheses): the argument is declared here */
#define foreach_recording(each) \
	for (MlcRecording *each = mlc_recording; (each) != NULL; (each) = (each)->outer)
/* NOLINTEND(bugprone-macro-parentheses) */

/* Is this the load of mlcache.fetch(), whose caller declares the tags? */
static inline bool
mlc_recording_is_fetch(const MlcRecording *recording)
{
	return recording->kind == MLC_RECORDING_FETCH;
}

/* Will its tags be checked against stamps? */
static inline bool
mlc_recording_is_stamped(const MlcRecording *recording)
{
	return recording->kind == MLC_RECORDING_RESULT || recording->kind == MLC_RECORDING_FOLDS;
}

/* Will its tags go into the directory of read sets? */
static inline bool
mlc_recording_is_read_set(const MlcRecording *recording)
{
	return recording->kind == MLC_RECORDING_READ_SET || recording->kind == MLC_RECORDING_DOCUMENT;
}

/* Does it allow reads that cannot be followed? */
static inline bool
mlc_recording_is_lenient(const MlcRecording *recording)
{
	return recording->kind == MLC_RECORDING_FETCH || recording->kind == MLC_RECORDING_FOLDS;
}

/* This session has called mlc_recording_prepare(). */
extern bool mlc_recording_was_used;

/* How many recorded statements are running, one inside the other. */
extern int	mlc_recording_depth;

/* Would a statement that starts now be the load's own, and not that of a function? */
static inline bool
mlc_recording_is_at_top(const MlcRecording *recording)
{
	return mlc_recording_depth <= recording->depth;
}

/* Closes the recordings that began in this subtransaction. */
extern void mlc_recording_abort_subxact(SubTransactionId subxact);

/* The first call in a session drops its plans.  mlc_recording_begin_scoped() calls this. */
extern void mlc_recording_prepare(void);

/*
 * Opens and returns a recording with a scope check, for mlc_verdict_begin().  Needs a
 * transaction.  The recording is refused from the start if the transaction may see other rows
 * than a cache may show.
 */
extern MlcRecording *mlc_recording_begin_scoped(void);

/*
 * Opens and returns a stamped recording.  Needs a transaction.  The caller checks that the
 * transaction may store results, and adds to the key what the load has read of its session.
 */
extern MlcRecording *mlc_recording_begin_stamped(MlcReasonCode (*relation_obstacle) (Relation relation));

/* Returns a sorted array of the tags so far, in the recording's context, and sets *count. */
extern MlcReadTag *mlc_recording_tags(MlcRecording *recording, int *count);

/* The columns of a recorded tag whose changes a recheck cannot forgive. */
typedef struct MlcTagKinds
{
	uint64		schema;			/* strict ones, as from mlc_recording_add() */
	uint64		untested;		/* those, and all that no kept qual covers */
} MlcTagKinds;

/* Returns the MlcTagKinds of a tag, which the recording must have. */
extern MlcTagKinds mlc_recording_kinds(MlcRecording *recording, uint64 tag);

/* Closes and frees a recording, if it is still open.  Later recordings stay open. */
extern void mlc_recording_end(MlcRecording *recording);

/* Drops the recording's tags and its refusal. */
extern void mlc_recording_start_over(MlcRecording *recording);

/* Adds a strict tag to all open recordings: one that no recheck and no maximum age forgives. */
extern void mlc_recording_add(uint64 tag, uint64 columns);

/* Adds strict tags to all open recordings, so that any write to the relation invalidates them. */
extern void mlc_recording_add_table(uint64 relation);

/*
 * Makes all open recordings depend on every row of a relation, in these columns and those
 * recorded so far.  A recording that lacks the relation's tag depends on all columns.
 */
extern void mlc_recording_add_all_rows(uint64 relation, uint64 columns);

/* Adds the tag of some rows to one recording. */
extern void mlc_recording_add_to(MlcRecording *recording, uint64 tag, uint64 columns);

/* Lets a maximum age forgive a strict tag, which the caller knows to stand for rows. */
extern void mlc_recording_relax(MlcRecording *recording, uint64 tag);

/* The most values of one relation that a recording takes, but for a reserve. */
#define MLC_RECORDING_VALUES 1000

/*
 * Has the recording room for these tags of a relation's values?  Each further "fallback" of a
 * scan gets a little more room.
 */
extern bool mlc_recording_fits(MlcRecording *recording, uint64 relation,
							   const uint64 *tags, int count, int fallback);

/* Adds tags of a relation's values, and counts the new ones for mlc_recording_fits(). */
extern void mlc_recording_add_values(MlcRecording *recording, uint64 relation,
									 const uint64 *tags, int count, uint64 columns);

/*
 * Adds the tags of returned rows, which have a limit of their own.  Returns false, and adds
 * nothing, if they would exceed that limit.
 */
extern bool mlc_recording_add_rows(MlcRecording *recording, uint64 relation,
								   const uint64 *tags, int count, uint64 columns);

/*
 * Refuses one recording, whose own scope or ttl does not suffice.  Does nothing if "reason" is
 * NULL, or for a document, whose scope and ttl were judged when it was attached.
 */
extern void mlc_recording_refuse_one(MlcRecording *recording, const MlcReason *reason);

/* Refuses all open recordings, unless "reason" is NULL.  Each keeps a copy of its first reason. */
extern void mlc_recording_refuse_for(const MlcReason *reason);

/* Refuses all open recordings.  Takes the arguments of mlc_reason(). */
extern void mlc_recording_refuse(MlcReasonCode code,...);

/*
 * Enters a key into the directory with the recording's tags.  The caller has set
 * all of the registration but "since" and the tags, and holds the key's lease.
 * Returns NULL if the key may be filled, or else why not, in the current context.
 */
extern const MlcReason *mlc_recording_register(MlcRecording *recording, MlcRegistration *load);

/* Returns the Redis key for a namespace and MLC_READ_KEY_LEN bytes, in the current context. */
extern char *mlc_recording_key(const char *ns, const uint8 *key);

#endif							/* MLC_DEPEND_RECORDING_H */
