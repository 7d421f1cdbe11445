/* What slow_link.c and slow_disk.c share with waits.py, in the file that MLC_BENCH_DIALS names. */
#ifndef BENCH_SLOW_H
#define BENCH_SLOW_H

#include <fcntl.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

struct dials
{
	atomic_llong trip_us;
	atomic_llong flush_us;		/* below a second; 0: the real disk */
	atomic_llong flushes;		/* so far */
};

static inline struct dials *
map_dials(void)
{
	const char *path = getenv("MLC_BENCH_DIALS");
	int			file = path ? open(path, O_RDWR) : -1;
	void	   *dials = mmap(NULL, sizeof(struct dials), PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);

	if (dials == MAP_FAILED)
	{
		perror("MLC_BENCH_DIALS");
		abort();
	}
	close(file);
	return dials;
}

#endif							/* BENCH_SLOW_H */
