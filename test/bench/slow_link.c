/*
 * slow_link SOCKET FAR-SOCKET: what is sent to FAR-SOCKET reaches SOCKET a round trip later.
 *
 * Unlike with distance.py, several requests of a connection can be on their way, and waiting
 * takes no CPU.  Each connection gets a process.
 */
#include <signal.h>
#include <stdbool.h>
#include <sys/select.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <time.h>

#include "slow.h"

#define MAX_PACKETS 128
#define PACKET_SIZE 16384

static struct packet
{
	long long	due_us;
	ssize_t		len;
	char		data[PACKET_SIZE];
}			packets[MAX_PACKETS];

static long long
now_us(void)
{
	struct timespec now;

	clock_gettime(CLOCK_MONOTONIC, &now);
	return now.tv_sec * 1000000LL + now.tv_nsec / 1000;
}

static int
open_socket(const char *path, bool listens)
{
	struct sockaddr_un name = {.sun_family = AF_UNIX};
	struct sockaddr *address = (struct sockaddr *) &name;
	int			sock = socket(AF_UNIX, SOCK_STREAM, 0);
	bool		failed;

	(void) snprintf(name.sun_path, sizeof(name.sun_path), "%s", path);
	if (listens)
		failed = bind(sock, address, sizeof(name)) != 0 || listen(sock, SOMAXCONN) != 0;
	else
		failed = connect(sock, address, sizeof(name)) != 0;
	if (failed)
	{
		perror(path);
		_exit(1);
	}
	return sock;
}

static bool
take(int sock, struct packet *packet)
{
	packet->len = read(sock, packet->data, PACKET_SIZE);
	return packet->len > 0;
}

static bool
give(int sock, const struct packet *packet)
{
	return write(sock, packet->data, packet->len) == packet->len;
}

/* Returns when the server has gone, or the client has and all its requests have arrived. */
static void
carry(int client, int server, const struct dials *dials)
{
	long		taken = 0;
	long		given = 0;
	bool		connected = true;

	while (connected || given < taken)
	{
		struct packet *oldest = &packets[given % MAX_PACKETS];
		struct packet reply;
		struct timeval left = {.tv_usec = oldest->due_us - now_us()};
		fd_set		ready;

		if (given < taken && left.tv_usec <= 0)
		{
			if (!give(server, oldest))
				return;
			given++;
			continue;
		}
		FD_ZERO(&ready);
		FD_SET(server, &ready);
		if (connected && taken - given < MAX_PACKETS)
			FD_SET(client, &ready);
		if (select(FD_SETSIZE, &ready, NULL, NULL, given < taken ? &left : NULL) < 0)
			return;
		if (FD_ISSET(client, &ready))
		{
			connected = take(client, &packets[taken % MAX_PACKETS]);
			if (connected)
				packets[taken++ % MAX_PACKETS].due_us = now_us() + dials->trip_us;
		}
		if (!FD_ISSET(server, &ready))
			continue;
		if (!take(server, &reply))
			return;

		/* A client that has gone shows at its next read. */
		(void) give(client, &reply);
	}
}

int
main(int argc, char **argv)
{
	struct dials *dials = map_dials();
	int			listener;
	int			client;

	if (argc != 3)
		return 2;
	(void) signal(SIGCHLD, SIG_IGN);
	(void) signal(SIGPIPE, SIG_IGN);
	listener = open_socket(argv[2], true);
	while ((client = accept(listener, NULL, NULL)) >= 0)
	{
		if (fork() == 0)
		{
			carry(client, open_socket(argv[1], false), dials);
			return 0;
		}
		close(client);
	}
	perror("accept");
	return 1;
}
