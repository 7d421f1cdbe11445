/*-------------------------------------------------------------------------
 *
 * depend/budget.h
 *	  Limits the time and the memory that recording adds to a load.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DEPEND_BUDGET_H
#define MLC_DEPEND_BUDGET_H

#include "depend/recording.h"

/* Gives a recording that has just begun the budget of a load that its caller has asked for. */
extern void mlc_budget_attach(MlcRecording *recording);

/* Gives it the smaller budget of a plain statement instead.  plain_ns is 0 if it is not known. */
extern void mlc_budget_restrict(MlcRecording *recording, int64 plain_ns);

/* The CPU time of this process when the recording began, in ns. */
extern int64 mlc_budget_began(const MlcRecording *recording);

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

extern bool mlc_budget_enter(void);
extern void mlc_budget_leave(void);

/* An error has ended the step that was running, if any. */
extern void mlc_budget_abort(void);

/*
 * For every loop and walk whose length the user decides.  It checks for interrupts, and returns
 * true if all open recordings are refused for their budget.  The caller may then leave its work
 * undone, as long as it keeps nothing of it for other loads.
 */
extern bool mlc_budget_is_spent(void);

/* Has an open recording used half its time?  Then coarse dependencies are better than a refusal. */
extern bool mlc_budget_is_tight(void);

/* A new context that counts against the budget as a recording's own does, and goes with "owner". */
extern MemoryContext mlc_budget_context(MemoryContext owner);

#endif							/* MLC_DEPEND_BUDGET_H */
