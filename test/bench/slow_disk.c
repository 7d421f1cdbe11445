/*
 * Preloaded into PostgreSQL: counts the flushes of WAL, and can give them a fixed time.
 * pg_stat_wal would lack those of workers that report no statistics.
 */
#include <errno.h>
#include <sys/syscall.h>
#include <time.h>

#include "slow.h"

int
fdatasync(int fildes)
{
	static struct dials *dials = NULL;
	struct timespec left = {0};

	if (dials == NULL)
		dials = map_dials();
	dials->flushes++;
	if (dials->flush_us == 0)
		return (int) syscall(SYS_fdatasync, fildes);
	left.tv_nsec = dials->flush_us * 1000;
	while (nanosleep(&left, &left) != 0 && errno == EINTR)
		continue;
	return 0;
}
