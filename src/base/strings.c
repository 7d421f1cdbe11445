/*-------------------------------------------------------------------------
 *
 * base/strings.c
 *	  C strings, and lists of them.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/strings.h"
#include "mb/pg_wchar.h"

void
mlc_strings_copy_clipped(char *to, const char *text, int size)
{
	strlcpy(to, text, pg_mbcliplen(text, (int) strnlen(text, size), size - 1) + 1);
}

static int
compare_strings(const ListCell *a, const ListCell *b)
{
	return strcmp(lfirst(a), lfirst(b));
}

void
mlc_strings_sort(List *strings)
{
	list_sort(strings, compare_strings);
}

List *
mlc_strings_sort_distinct(List *strings)
{
	List	   *distinct = NIL;

	mlc_strings_sort(strings);
	foreach_ptr(char, string, strings)
	{
		if (distinct == NIL || strcmp(llast(distinct), string) != 0)
			distinct = lappend(distinct, string);
	}
	return distinct;
}

bool
mlc_strings_contain(List *strings, const char *string)
{
	foreach_ptr(char, each, strings)
	{
		if (strcmp(each, string) == 0)
			return true;
	}
	return false;
}
