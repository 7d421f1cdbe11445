/*
 * admission_test FIRST PLAIN LOAD HIT_EVERY MISSES DELTA
 *	  Prints how many of the MISSES of one key load.  The first three are the ms of the first
 *	  run, of later plain ones and of loads.  One load in HIT_EVERY gets a hit, or with 0 none.
 *	  A hit costs DELTA ms.
 */
#include "queries/resultcache/stats/admission.h"

#undef printf

static int64
number(const char *argument)
{
	return strtol(argument, NULL, 10);
}

int
main(int argc, char **argv)
{
	const int64 ms = 1000000;
	int64		load = number(argv[3]) * ms;
	int64		hit_every = number(argv[4]);
	MlcAccount	account = {0};
	MlcRunCosts costs = {0};
	uint64		saved = 0;
	int			loads = 0;

	mlc_admission_measure(&costs.plain, number(argv[1]) * ms);
	for (int miss = 0; miss < number(argv[5]); miss++)
	{
		if (mlc_admission_wants_savings(&account, &costs))
			mlc_admission_collect(&account, &costs, saved);
		if (mlc_admission_decide(&account, &costs, miss == 0 ? MLC_MISS_SECOND : MLC_MISS_INVALIDATED) != MLC_ADMIT_LOAD)
		{
			mlc_admission_measure(&costs.plain, number(argv[2]) * ms);
			continue;
		}
		mlc_admission_measure(&costs.load, load);
		loads++;
		if (hit_every > 0 && loads % hit_every == 0)
		{
			mlc_admission_deduct(&account, number(argv[6]) * ms);
			saved += mlc_admission_saving(&costs, load);
		}
	}
	return printf("%d\n", loads) < 0;
}
