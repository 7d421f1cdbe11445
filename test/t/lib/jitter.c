/*-------------------------------------------------------------------------
 *
 * jitter.c
 *	  For LD_PRELOAD: a process that now and then wakes up late.
 *
 * PostgreSQL and Redis both wait in epoll_wait().  After it they sleep for up to
 * MLC_JITTER ms, which takes a tenth of a busy process' time.
 *
 *-------------------------------------------------------------------------
 */
#include <errno.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <time.h>
#include <unistd.h>

static void
dawdle(int most)
{
	static unsigned seed;
	static long long next;		/* ms of the next throw of the dice */
	struct timespec clock;
	long long	now;
	int			ms;

	clock_gettime(CLOCK_MONOTONIC, &clock);
	now = clock.tv_sec * 1000LL + clock.tv_nsec / 1000000;
	if (now < next)
		return;
	seed ^= clock.tv_nsec;		/* or all children of a process would agree */
	ms = rand_r(&seed) % 3 == 0 ? rand_r(&seed) % most : 0;
	next = now + ms + rand_r(&seed) % (3 * most);
	usleep(ms * 1000);
}

int
epoll_wait(int set, struct epoll_event *events, int size, int timeout)
{
	const char *most = getenv("MLC_JITTER");
	int			result = epoll_pwait(set, events, size, timeout, NULL);
	int			saved_errno = errno;

	if (most && atoi(most) > 0)
		dawdle(atoi(most));
	errno = saved_errno;
	return result;
}
