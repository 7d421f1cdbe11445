/*-------------------------------------------------------------------------
 *
 * queries/recording/depend/budget.c
 *	  Limits the time and the memory that recording adds to a load.
 *
 * Our own work may take a share of the CPU time that the statement takes without that work, or a
 * floor if that is more.  Past the limit the recording is refused and stops, and the statement
 * runs on.
 *
 * Steps are timed by the wall clock, which is cheap to read.  The CPU clock takes a system call,
 * so we read that only at a review, when the steps have added up to REVIEW_NS.  A step in which
 * the process has lost its CPU is long, and so is the last before a review.  The review takes
 * the time that the process has waited off that step, so that a busy machine refuses no more
 * than an idle one.
 *
 * Work that takes a few instructions for each row is not timed, since the clock would cost more.
 *
 * Locks: none.  Must not: fail a statement because its budget is spent.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/clock.h"
#include "base/commit.h"
#include "base/deadline.h"
#include "base/fault.h"
#include "miscadmin.h"
#include "queries/recording/depend/budget.h"
#include "utils/guc.h"
#include "utils/memutils.h"

#define MS INT64CONST(1000000)
#define REVIEW_NS (MS / 4)
#define POLLS_PER_CLOCK 16

/* The floor has room for a new session, whose catalog caches are empty. */
#define PLAIN_FLOOR_NS (5 * MS)
#define PLAIN_SHARE 0.4
#define ASKED_FLOOR_NS (100 * MS)
#define ASKED_SHARE 1.0
#define MAX_BYTES ((Size) 32 * 1024 * 1024)

/* The limits of one recording, and the session's counters when the recording began. */
typedef struct MlcBudget
{
	int64		floor_ns;		/* overhead that is always allowed */
	double		share;			/* of the statement's own CPU time */
	int64		plain_ns;		/* time of earlier, unrecorded runs, or 0 */
	int64		cpu_before_ns;	/* the CPU clock at the start */
	int64		overhead_before_ns; /* overhead_ns at the start */
	Size		bytes_before;	/* counted_bytes() at the start */
	bool		is_tight;		/* half the allowed time is used */
	bool		is_spent;		/* a limit is exceeded */
} MlcBudget;

/* The time of all steps of this session. */
static int64 overhead_ns = 0;

/* The wall clock when the running step began or was last charged; 0 between steps. */
static int64 step_began_ns = 0;

/* When the CPU clock was last read. */
static struct
{
	int64		wall_ns;
	int64		cpu_ns;
	int64		overhead_ns;
}			last_review;

/* The parent of the contexts of mlc_budget_context(). */
static MemoryContext counted_memory = NULL;

static Size
counted_bytes(void)
{
	if (counted_memory == NULL)
		return 0;
	return MemoryContextMemAllocated(counted_memory, true);
}

static void
delete_context(void *context)
{
	MemoryContextDelete(context);
}

MemoryContext
mlc_budget_context(MemoryContext owner)
{
	MemoryContextCallback *callback = MemoryContextAlloc(owner, sizeof(MemoryContextCallback));

	if (counted_memory == NULL)
		counted_memory = AllocSetContextCreate(TopMemoryContext, "mlcache budget",
											   ALLOCSET_SMALL_SIZES);
	callback->func = delete_context;
	callback->arg = AllocSetContextCreate(counted_memory, "mlcache counted", ALLOCSET_SMALL_SIZES);
	MemoryContextRegisterResetCallback(owner, callback);
	return callback->arg;
}

void
mlc_budget_attach(MlcRecording *recording)
{
	MlcBudget  *budget = MemoryContextAllocZero(recording->context, sizeof(MlcBudget));

	last_review.wall_ns = mlc_clock_ns();
	last_review.cpu_ns = mlc_clock_cpu_ns();
	budget->floor_ns = ASKED_FLOOR_NS;
	budget->share = ASKED_SHARE;
	budget->cpu_before_ns = last_review.cpu_ns;
	budget->overhead_before_ns = overhead_ns;
	budget->bytes_before = counted_bytes();
	budget->is_tight = MLC_FAULT_SKIP("budget-first-half");
	recording->budget = budget;
}

void
mlc_budget_restrict(MlcRecording *recording, int64 plain_ns)
{
	Assert(recording->budget != NULL);
	recording->budget->floor_ns = PLAIN_FLOOR_NS;
	recording->budget->share = PLAIN_SHARE;
	recording->budget->plain_ns = plain_ns;
}

int64
mlc_budget_start_cpu_ns(const MlcRecording *recording)
{
	return recording->budget->cpu_before_ns;
}

/* How much overhead the budget allows by now.  "spent_ns" is the overhead so far. */
static int64
allowance_ns(const MlcBudget *budget, int64 spent_ns)
{
	int64		plain_ns = last_review.cpu_ns - budget->cpu_before_ns - spent_ns;

	if (MLC_FAULT_SKIP("budget-time"))
		return 0;
	if (!mlc_deadline_applies("load-budget") || MLC_FAULT_SKIP("results-admission"))
		return PG_INT64_MAX;

	/* Much of our work comes before the statement has done any of its own. */
	plain_ns = Max(plain_ns, budget->plain_ns);
	return Max(budget->floor_ns, (int64) (budget->share * (double) plain_ns));
}

/* Returns why the recording is over its budget, or MLC_WHY_NONE. */
static MlcReasonCode
review_recording(const MlcRecording *recording)
{
	MlcBudget  *budget = recording->budget;
	int64		spent_ns = overhead_ns - budget->overhead_before_ns;
	int64		allowed_ns = allowance_ns(budget, spent_ns);
	Size		bytes = MemoryContextMemAllocated(recording->context, true) + counted_bytes();

	if (spent_ns > allowed_ns / 2)
		budget->is_tight = true;
	if (spent_ns > allowed_ns)
		return MLC_WHY_BUDGET_TIME;
	if (bytes > budget->bytes_before + MAX_BYTES)
		return MLC_WHY_BUDGET_MEMORY;
	return MLC_WHY_NONE;
}

/* Reads the CPU clock, and refuses the open recordings that are over their budget. */
static void
review_budgets(int64 now_ns, int64 last_step_ns)
{
	int64		cpu_ns = mlc_clock_cpu_ns();
	int64		waited_ns = (now_ns - last_review.wall_ns) - (cpu_ns - last_review.cpu_ns);
	MlcReasonCode excess = MLC_WHY_NONE;

	overhead_ns -= Min(Max(waited_ns, 0), last_step_ns);
	last_review.wall_ns = now_ns;
	last_review.cpu_ns = cpu_ns;
	last_review.overhead_ns = overhead_ns;

	/* Outer recordings stop too, since they would miss dependencies. */
	foreach_recording(recording)
	{
		if (excess == MLC_WHY_NONE)
			excess = review_recording(recording);
		if (excess == MLC_WHY_NONE)
			continue;
		recording->budget->is_spent = true;
		if (recording->refusal == NULL)
			recording->refusal = mlc_reason(excess);
	}
}

/* Charges the running step for its time so far. */
static void
charge_step(void)
{
	int64		now_ns = mlc_clock_ns();
	int64		step_ns = now_ns - step_began_ns;

	if (step_began_ns == 0)
		return;
	step_began_ns = now_ns;
	overhead_ns += step_ns;
	if (overhead_ns - last_review.overhead_ns >= REVIEW_NS)
		review_budgets(now_ns, step_ns);
}

pg_attribute_hot bool
mlc_budget_enter(void)
{
	/* A nested step is charged as a part of the outer one. */
	if (step_began_ns != 0)
		return false;
	if (mlc_recording == NULL || mlc_recording->budget->is_spent)
		return false;
	step_began_ns = mlc_clock_ns();
	return true;
}

void
mlc_budget_leave(void)
{
	charge_step();
	step_began_ns = 0;
}

void
mlc_budget_abort(void)
{
	MLC_ASSERT_ANNOUNCED(step_began_ns != 0);
	step_began_ns = 0;
}

bool
mlc_budget_is_spent(void)
{
	static uint32 polls = 0;

	CHECK_FOR_INTERRUPTS();
	if (mlc_recording == NULL)
		return false;
	if (step_began_ns != 0)
	{
		polls++;
		if (polls % POLLS_PER_CLOCK == 0)
			charge_step();
	}
	return mlc_recording->budget->is_spent;
}

bool
mlc_budget_is_tight(void)
{
	foreach_recording(recording)
	{
		if (recording->budget->is_tight && recording->refusal == NULL)
			return true;
	}
	return false;
}
