/*-------------------------------------------------------------------------
 *
 * queries/recording/depend/budget.h
 *	  Limits the time and the memory that recording adds to a load.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DEPEND_BUDGET_H
#define MLC_DEPEND_BUDGET_H

#include "queries/recording/depend/recording.h"

/* Gives a recording that has just begun the budget of a load that its caller has asked for. */
extern void mlc_budget_attach(MlcRecording *recording);

/*
 * Lowers an attached budget to that of a plain statement.  "plain_ns" is the time that the
 * statement has taken without a recording, or 0 if that is not known.
 */
extern void mlc_budget_restrict(MlcRecording *recording, int64 plain_ns);

/* The CPU time of this process when the recording began, in ns. */
extern int64 mlc_budget_start_cpu_ns(const MlcRecording *recording);

/*
 * Runs a step of our own work, and charges its time to all open recordings.  One that is then over
 * its budget is refused, with those around it.  Steps may be nested.
 */
#define MLC_BUDGETED(step) \
	do { \
		bool		is_outermost = mlc_budget_enter(); \
		(step); \
		if (is_outermost) \
			mlc_budget_leave(); \
	} while (0)

/*
 * For MLC_BUDGETED: starts timing a step.  Returns false, and does nothing, inside another step,
 * without a recording, or if the budget is spent.
 */
extern bool mlc_budget_enter(void);

/* For MLC_BUDGETED: charges and ends the step for which mlc_budget_enter() returned true. */
extern void mlc_budget_leave(void);

/* Forgets the running step, if any, after an error. */
extern void mlc_budget_abort(void);

/*
 * Checks for interrupts, and returns true if all open recordings are refused for their budget.
 * Call this in every loop and walk whose length the user decides.  On true the caller may stop,
 * but must keep none of its unfinished work for other loads.
 */
extern bool mlc_budget_is_spent(void);

/* Has an open recording used half its time?  Then coarse tags are better than a refusal. */
extern bool mlc_budget_is_tight(void);

/* Returns a new context that counts against the budget.  Resetting "owner" deletes the context. */
extern MemoryContext mlc_budget_context(MemoryContext owner);

#endif							/* MLC_DEPEND_BUDGET_H */
