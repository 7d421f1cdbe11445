/*-------------------------------------------------------------------------
 *
 * test/t/lib/names.c
 *	  For LD_PRELOAD: a resolver that never asks DNS.
 *
 * The addresses of a name are the content of the file of that name in the
 * directory $MLC_NAMES.  A lookup hangs while that file is empty, and fails if
 * there is none.  Every lookup adds the name to the file "asked" there.
 * The file "host", if there is one, has the name of this machine.
 *
 *-------------------------------------------------------------------------
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <netdb.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

static FILE *
open_file(const char *name, const char *mode)
{
	char		path[1024];

	snprintf(path, sizeof(path), "%s/%s", getenv("MLC_NAMES"), name);
	return fopen(path, mode);
}

int
getaddrinfo(const char *name, const char *service, const struct addrinfo *hints,
			struct addrinfo **result)
{
	__typeof__(getaddrinfo) * real = dlsym(RTLD_NEXT, "getaddrinfo");
	struct addrinfo numeric = {0};
	FILE	   *file;

	if (hints)
		numeric = *hints;
	numeric.	ai_flags |= AI_NUMERICHOST;

	if (real(name, service, &numeric, result) == 0)
		return 0;
	if ((file = open_file("asked", "a")) != NULL)
	{
		fprintf(file, "%d %s\n", (int) getpid(), name);
		fclose(file);
	}
	while ((file = open_file(name, "r")) != NULL)
	{
		char		address[64];
		struct addrinfo **end = result;

		while (fscanf(file, "%63s", address) == 1 && real(address, service, &numeric, end) == 0)
		{
			while (*end != NULL)
				end = &(*end)->ai_next;
		}
		fclose(file);
		if (end != result)
			return 0;
		usleep(20000);
	}
	return EAI_NONAME;
}

int
gethostname(char *name, size_t size)
{
	__typeof__(gethostname) * real = dlsym(RTLD_NEXT, "gethostname");
	FILE	   *file = open_file("host", "r");
	int			result;

	if (file == NULL)
		return real(name, size);
	result = fgets(name, (int) size, file) ? 0 : -1;
	fclose(file);
	return result;
}
