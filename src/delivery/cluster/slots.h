/*-------------------------------------------------------------------------
 *
 * delivery/cluster/slots.h
 *	  Hash slots as the Redis functions take them: by the numbers that are their hash tags.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_CLUSTER_SLOTS_H
#define MLC_CLUSTER_SLOTS_H

#include "postgres.h"

#include "delivery/cluster/map.h"

/* Lists of integers, in the current context: a master's own, and those in a text with blanks. */
extern List *mlc_slots_of_master(MlcTarget *target);
extern List *mlc_slots_parse(const char *text);

/* The text of as many as one call takes, from the one at *next on.  Moves *next past them. */
extern char *mlc_slots_stretch(const List *numbers, int *next);

extern int	mlc_slots_hash_slot(int number);

#endif							/* MLC_CLUSTER_SLOTS_H */
