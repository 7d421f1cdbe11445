/*-------------------------------------------------------------------------
 *
 * base/strings.h
 *	  C strings, and lists of them.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_BASE_STRINGS_H
#define MLC_BASE_STRINGS_H

#include "base/list.h"

/* Like strlcpy(), but it cuts between two characters of the database's encoding. */
extern void mlc_strings_copy_clipped(char *to, const char *text, int size);

/* Sorts the list in place, in the order of strcmp(). */
extern void mlc_strings_sort(List *strings);

/* Does the same, and returns a new list that has each of the strings once. */
extern List *mlc_strings_sort_distinct(List *strings);

extern bool mlc_strings_contain(List *strings, const char *string);

#endif							/* MLC_BASE_STRINGS_H */
