/*
 * small.c
 *	  The search of the small models: breadth first, for safety only.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "model.h"

#define WORLDS (1 << 21)

static size_t size;				/* of a world */
static char *worlds;			/* in the order found */
static int *places;				/* a hash table of 1 + index into worlds */
static int	nworlds;

void
small_reach(const void *world)
{
	uint32_t	at = 0;

	for (size_t i = 0; i < size; i++)
		at = (at ^ ((const uint8_t *) world)[i]) * 16777619 + 1;
	for (at %= WORLDS; places[at]; at = (at + 1) % WORLDS)
		if (memcmp(worlds + (places[at] - 1) * size, world, size) == 0)
			return;
	if (nworlds == WORLDS - 1)
		abort();
	memcpy(worlds + nworlds++ * size, world, size);
	places[at] = nworlds;
}

bool
small_check(int number, const char *model, const char *variant, bool intact,
			const void *first, size_t world_size, bool (*visit) (const void *))
{
	bool		holds = true;

	size = world_size;
	worlds = malloc(WORLDS * size);
	places = calloc(WORLDS, sizeof(int));
	if (!worlds || !places)
		abort();
	nworlds = 0;
	small_reach(first);
	for (int next = 0; next < nworlds && holds; next++)
		holds = visit(worlds + next * size);
	printf("%sok %d - %s, %s: %s law is broken (%d states)\n",
		   holds == intact ? "" : "not ", number, model, variant, holds ? "no" : "a", nworlds);
	free(worlds);
	free(places);
	return holds == intact;
}
