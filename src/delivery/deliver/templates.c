/*-------------------------------------------------------------------------
 *
 * delivery/deliver/templates.c
 *	  Tests keys against many templates at once.
 *
 * A purge looks at every key of Redis, so its time must not grow with the number of rules too.
 * The templates are sorted by the text before their first column.  Each byte of a key narrows
 * their range by binary search, and only those with which the key begins are tried.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "delivery/deliver/templates.h"

#define END (-1)

/* A byte of the text before the first column, or END. */
static int
head_byte(const MlcTemplate *template, int at)
{
	if (template->nparts == 0 || template->parts[0].is_column || at >= template->parts[0].len)
		return END;
	return (unsigned char) template->parts[0].text[at];
}

static int
by_head(const ListCell *a, const ListCell *b)
{
	int			at = 0;

	while (head_byte(lfirst(a), at) != END && head_byte(lfirst(a), at) == head_byte(lfirst(b), at))
		at++;
	return head_byte(lfirst(a), at) - head_byte(lfirst(b), at);
}

List *
mlc_templates_sort(List *templates)
{
	list_sort(templates, by_head);
	return templates;
}

/* The first of the range that has at least this byte there, or its end. */
static int
lower_bound(List *sorted, int low, int high, int at, int byte)
{
	/* Most templates of an application begin alike. */
	if (low == high || head_byte(list_nth(sorted, low), at) >= byte)
		return low;
	if (head_byte(list_nth(sorted, high - 1), at) < byte)
		return high;
	while (low < high)
	{
		int			middle = (low + high) / 2;

		if (head_byte(list_nth(sorted, middle), at) < byte)
			low = middle + 1;
		else
			high = middle;
	}
	return low;
}

bool
mlc_templates_give(List *sorted, const char *key, size_t len, bool by_guard)
{
	int			low = 0;
	int			high = list_length(sorted);

	for (int at = 0; low < high; at++)
	{
		for (; low < high && head_byte(list_nth(sorted, low), at) == END; low++)
		{
			MlcTemplate *template = list_nth(sorted, low);

			if ((by_guard || !template->untyped) && mlc_key_gives(template, key, len))
				return true;
		}
		if ((size_t) at == len)
			break;
		low = lower_bound(sorted, low, high, at, (unsigned char) key[at]);
		high = lower_bound(sorted, low, high, at, (unsigned char) key[at] + 1);
	}
	return false;
}
