/*-------------------------------------------------------------------------
 *
 * redis/resolve.c
 *	  Finds the address of a host name without blocking.
 *
 * getaddrinfo() takes as long as the name servers like and cannot be
 * interrupted, so a short-lived thread calls it.  That thread blocks all
 * signals, calls nothing of PostgreSQL and shares no memory with the process:
 * it owns its question and sends the answer through a socket.  A process has at
 * most one thread for each name, however often it tries to connect.
 *
 * Every new connection asks again, since managed services fail over by changing
 * the address of a name.  If the answer is late, or the resolver is out of
 * order, the last known address is used, as in RFC 8767.
 *
 * Locks: that of redis/hosts.  Must not: wait.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <arpa/inet.h>
#include <fcntl.h>
#include <netdb.h>
#include <pthread.h>
#include <signal.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/clock.h"
#include "redis/resolve.h"
#include "utils/memutils.h"

/* What a thread is given; it frees it. */
typedef struct NameQuestion
{
	pgsocket	socket;
	char		host[FLEXIBLE_ARRAY_MEMBER];
} NameQuestion;

typedef struct NameAnswer
{
	int			status;			/* of getaddrinfo() */
	char		address[MLC_ADDRESSES_LEN];
} NameAnswer;

/* The latest lookup of a name by this process. */
typedef struct NameLookup
{
	struct NameLookup *next;
	char	   *host;
	int64		began;			/* mlc_clock_us() */
	pgsocket	socket;			/* PGINVALID_SOCKET: it is over */
	NameAnswer	answer;
} NameLookup;

static NameLookup *lookups = NULL;

bool
mlc_resolve_is_address(const char *host)
{
	struct in_addr ignored;

	return strchr(host, ':') != NULL || inet_pton(AF_INET, host, &ignored) == 1;
}

/* Fills a zeroed text, and returns the status of getnameinfo(). */
static int
print_addresses(const struct addrinfo *found, char *text)
{
	for (int i = 0; found != NULL && i < MLC_MAX_ADDRESSES; i++, found = found->ai_next)
	{
		int			status = getnameinfo(found->ai_addr, found->ai_addrlen, text, MLC_ADDRESS_LEN,
										 NULL, 0, NI_NUMERICHOST);

		if (status != 0)
			return status;
		text += strlen(text);
		*text++ = ' ';
	}
	return 0;
}

/* The thread.  Like hiredis, it prefers IPv4. */
static void *
answer_question(void *arg)
{
	NameQuestion *question = arg;
	NameAnswer	answer = {0};
	struct addrinfo hints = {.ai_family = AF_INET,.ai_socktype = SOCK_STREAM};
	struct addrinfo *found;

	answer.status = getaddrinfo(question->host, NULL, &hints, &found);
	if (answer.status != 0 && answer.status != EAI_AGAIN)
	{
		hints.ai_family = AF_INET6;
		answer.status = getaddrinfo(question->host, NULL, &hints, &found);
	}
	if (answer.status == 0)
	{
		answer.status = print_addresses(found, answer.address);
		freeaddrinfo(found);
	}

	/* If this fails, the other end takes the hangup for a failed lookup. */
	(void) send(question->socket, &answer, sizeof(answer), 0);
	close(question->socket);
	free(question);
	return NULL;
}

/* Returns 0 if a thread has taken the socket over, or else an errno. */
static int
start_thread(const char *host, pgsocket socket)
{
	NameQuestion *question = malloc(sizeof(NameQuestion) + strlen(host) + 1);
	pthread_t	thread;
	sigset_t	all;
	sigset_t	before;
	int			error;

	if (question == NULL)
		return ENOMEM;
	question->socket = socket;
	strcpy(question->host, host);
	sigfillset(&all);
	pthread_sigmask(SIG_SETMASK, &all, &before);
	error = pthread_create(&thread, NULL, answer_question, question);
	pthread_sigmask(SIG_SETMASK, &before, NULL);
	if (error == 0)
		pthread_detach(thread);
	else
		free(question);
	return error;
}

static NameLookup *
lookup_of(const char *host)
{
	NameLookup *lookup;

	for (lookup = lookups; lookup; lookup = lookup->next)
		if (strcmp(lookup->host, host) == 0)
			return lookup;
	lookup = MemoryContextAllocZero(TopMemoryContext, sizeof(NameLookup));
	lookup->host = MemoryContextStrdup(TopMemoryContext, host);
	lookup->socket = PGINVALID_SOCKET;
	lookup->next = lookups;
	lookups = lookup;
	return lookup;
}

/* Takes the answer if it has come. */
static bool
is_over(NameLookup *lookup)
{
	NameAnswer *answer = &lookup->answer;
	ssize_t		len;

	if (lookup->socket == PGINVALID_SOCKET)
		return true;
	len = recv(lookup->socket, answer, sizeof(*answer), MSG_DONTWAIT);
	if (len < 0 && (errno == EAGAIN || errno == EINTR))
		return false;
	close(lookup->socket);
	lookup->socket = PGINVALID_SOCKET;
	if (len != sizeof(*answer))
		answer->status = EAI_AGAIN;
	if (answer->status == 0 || answer->status == EAI_NONAME)
		mlc_hosts_remember(lookup->host, answer->address, lookup->began);
	return true;
}

pgsocket
mlc_resolve_begin(const char *host)
{
	NameLookup *lookup = lookup_of(host);

	if (is_over(lookup))
	{
		pgsocket	ends[2];
		int			error;

		if (socketpair(AF_UNIX, SOCK_STREAM, 0, ends) != 0)
			return PGINVALID_SOCKET;
		(void) fcntl(ends[0], F_SETFD, FD_CLOEXEC);
		(void) fcntl(ends[1], F_SETFD, FD_CLOEXEC);
		lookup->began = mlc_clock_us();
		error = start_thread(host, ends[1]);
		if (error != 0)
		{
			close(ends[0]);
			close(ends[1]);
			errno = error;
			return PGINVALID_SOCKET;
		}
		lookup->socket = ends[0];
	}

	/* A wait event set takes each descriptor only once. */
	return fcntl(lookup->socket, F_DUPFD_CLOEXEC, 0);
}

MlcConnOpening
mlc_resolve_go_on(const char *host, int timeout, char *address, const char **error)
{
	NameLookup *lookup = lookup_of(host);
	bool		over = is_over(lookup);
	long		waited = mlc_clock_ms_since(lookup->began);

	if (over && lookup->answer.status == 0)
	{
		strlcpy(address, lookup->answer.address, MLC_ADDRESSES_LEN);
		return MLC_CONN_OPENED;
	}
	if ((over || waited >= timeout / 2) && mlc_hosts_recall(host, address))
		return MLC_CONN_OPENED;
	*error = over ? gai_strerror(lookup->answer.status) : NULL;
	return over || waited >= timeout ? MLC_CONN_FAILED : MLC_CONN_OPENING;
}
