/*-------------------------------------------------------------------------
 *
 * depend/recording.h
 *	  What the loads under way in this session have read.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DEPEND_RECORDING_H
#define MLC_DEPEND_RECORDING_H

#include "postgres.h"

#include "base/reason.h"
#include "nodes/pg_list.h"
#include "shm/directory.h"
#include "utils/hsearch.h"
#include "utils/relcache.h"

typedef struct MlcRecording
{
	struct MlcRecording *outer;
	MemoryContext context;		/* goes with it */
	SubTransactionId subxact;	/* in which it began */
	int			depth;			/* mlc_recording_depth of its own statements */
	uint64		serial;			/* larger for a later one, never 0 */
	struct MlcNamedLoad *named; /* if it is an application's function or page */
	uint64		since;			/* see shm/directory.h */
	uint64		meanings;		/* mlc_inval_meanings when it began */
	const void *keyed_plan;		/* the plan of mlc_object_tags_keyed(), or
								 * NULL */
	struct tagtable_hash *tags; /* MlcReadTag by name */
	int			rows;			/* how many of them name returned rows */
	const MlcReason *refusal;	/* why it must not be cached, or NULL */
	bool		has_ttl;		/* set by the caller: it may read the clock */
	bool		has_path;		/* likewise: its key holds search_path anyway */
	List	   *scope;			/* likewise: MlcScopeItems that its key holds */
	List	   *fixed;			/* likewise: further items, which it must not
								 * set */
	struct MlcScopeCheck *reader;	/* checks the scope; NULL if it is stamped */
	struct MlcBudget *budget;
	struct MlcObservations *observed;	/* what the judge has seen */
	bool		is_lenient;		/* reads that cannot be followed do not refuse
								 * it */
	bool		has_unfollowed; /* it is lenient, and has made such a read */
	List	   *only;			/* for a document: the Oids of the root tables
								 * whose tags it keeps; NIL: all */
	bool		reads_table;
	bool		runs_code;		/* it calls a function that is not built in */
	bool		overtaken;		/* a change has kept it from being registered */

	/*
	 * For the result cache: why a relation's writes are not stamped, or
	 * MLC_WHY_NONE.
	 */
	MlcReasonCode (*stamped) (Relation relation);
	struct MlcRecheckQuals *conditions; /* for rechecks, or NULL */
	bool		is_tested;		/* they answer for the tags that it gets now */
	bool		has_spans;		/* see clock/span.h */
	List	   *spans;
} MlcRecording;

/* The innermost that is open, or NULL. */
extern MlcRecording *mlc_recording;

/* Runs a new variable through all that are open, from the innermost on. */
#define foreach_recording(each) \
	for (MlcRecording *each = mlc_recording; (each) != NULL; (each) = (each)->outer)

/* Is it the load of mlcache.fetch(), whose caller declares the tags? */
static inline bool
mlc_recording_is_fetch(const MlcRecording *recording)
{
	return recording->is_lenient && !recording->stamped;
}

/* This session has called mlc_recording_begin_scoped(). */
extern bool mlc_recording_was_used;

/* How many recorded statements are running, one inside the other. */
extern int	mlc_recording_depth;

/* Would a statement that starts now be the load's own, and not that of a function which it calls? */
static inline bool
mlc_recording_is_at_top(const MlcRecording *recording)
{
	return mlc_recording_depth <= recording->depth;
}

/* Closes the recordings that began in this subtransaction. */
extern void mlc_recording_abort_subxact(SubTransactionId subxact);

/*
 * The part of mlc_verdict_begin() that needs no judge.
 */
extern MlcRecording *mlc_recording_begin_scoped(void);

/*
 * The same for a load that stamps keep true.  Its caller judges the transaction, and adds to
 * the key what the load has read of its session.
 */
extern MlcRecording *mlc_recording_begin_stamped(MlcReasonCode (*stamped) (Relation relation));

/* Its tags so far, sorted, in its own context. */
extern MlcReadTag *mlc_recording_tags(MlcRecording *recording, int *count);

/* Some of the columns of one of those tags. */
typedef struct MlcTagKinds
{
	uint64		schema;			/* those from mlc_recording_add() */
	uint64		untested;		/* those for which no condition answers */
} MlcTagKinds;

extern MlcTagKinds mlc_recording_kinds(MlcRecording *recording, uint64 name);

/* Closes and frees it.  Those that began after it stay open. */
extern void mlc_recording_end(MlcRecording *recording);

/* Drops its tags and its refusal. */
extern void mlc_recording_start_over(MlcRecording *recording);

/* Adds a tag to all open recordings, which no recheck and no maximum age forgives. */
extern void mlc_recording_add(uint64 name, uint64 columns);

/* Likewise all tags that a write to the relation may name. */
extern void mlc_recording_add_table(uint64 relation);

/* Adds the tags of all rows of a relation, for these columns and those that scans have read. */
extern void mlc_recording_add_all_rows(uint64 relation, uint64 columns);

/* Adds the tag of some rows to one recording. */
extern void mlc_recording_add_to(MlcRecording *recording, uint64 name, uint64 columns);

/* The most values of one relation that a recording takes, but for a reserve. */
#define MLC_RECORDING_VALUES 1000

/* Has it room for these values of a relation?  Each further "fallback" of a scan gets a little more. */
extern bool mlc_recording_fits(MlcRecording *recording, uint64 relation, const uint64 *names, int count, int fallback);
extern void mlc_recording_add_values(MlcRecording *recording, uint64 relation, const uint64 *names, int count, uint64 columns);

/* Adds the names of returned rows, which have room of their own.  False, and adds none, if that is full. */
extern bool mlc_recording_add_rows(MlcRecording *recording, uint64 relation, const uint64 *names, int count, uint64 columns);

/*
 * This recording's own scope or ttl does not suffice.  A document's were judged when it was
 * attached, so that one is left alone.  NULL is no reason.
 */
extern void mlc_recording_refuse_one(MlcRecording *recording, const MlcReason *reason);

/* None of the open recordings may be cached.  Each keeps its first reason. */
extern void mlc_recording_refuse_for(const MlcReason *reason);

/* The same with the arguments of mlc_reason(). */
extern void mlc_recording_refuse(MlcReasonCode code,...);

/*
 * Enters a key into the directory with the recording's tags.  The caller has set
 * all of the registration but "since" and the tags, and holds the key's lease.
 * Returns NULL if the key may be filled, or else why not, in the current context.
 */
extern const MlcReason *mlc_recording_register(MlcRecording *recording, MlcRegistration *load);

/* The key in Redis for these bytes, in the current context. */
extern char *mlc_recording_key(const char *ns, const uint8 *key);

#endif							/* MLC_DEPEND_RECORDING_H */
