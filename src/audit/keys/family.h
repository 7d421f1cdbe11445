/*-------------------------------------------------------------------------
 *
 * audit/keys/family.h
 *	  Groups the names of keys into families such as shop:product/#.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_AUDIT_FAMILY_H
#define MLC_AUDIT_FAMILY_H

#include "postgres.h"

#include "nodes/pg_list.h"

typedef struct MlcFamilyKey
{
	const char *name;
	const char *family;			/* one pointer for all keys of a family */
	const char *rest;			/* private to family.c */
	int			len;			/* likewise */
} MlcFamilyKey;

/*
 * Sets the family of each key, and sorts the array so that those of a family are next to each
 * other.  Words in the templates of the rules count as literal, however few keys have them.
 * From the deadline on, which is a time of mlc_clock_ms(), the rest of each name counts as *.
 */
extern void mlc_family_group(MlcFamilyKey **keys, int nkeys, List *rules, int64 deadline);

#endif							/* MLC_AUDIT_FAMILY_H */
