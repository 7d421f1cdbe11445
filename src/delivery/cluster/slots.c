/*-------------------------------------------------------------------------
 *
 * delivery/cluster/slots.c
 *	  Hash slots as the Redis functions take them: by the numbers that are their hash tags.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "delivery/cluster/slots.h"
#include "utils/builtins.h"

#define HASH_SLOTS_A_CALL 1000

List *
mlc_slots_of_master(MlcTarget *target)
{
	List	   *numbers = NIL;

	for (int hash_slot = 0; hash_slot < MLC_SLOTS; hash_slot++)
	{
		if (mlc_map_owns(target, hash_slot))
			numbers = lappend_int(numbers, (int) mlc_cluster_tag(hash_slot));
	}
	return numbers;
}

List *
mlc_slots_parse(const char *text)
{
	List	   *numbers = NIL;
	char	   *end;

	for (long number; (number = strtol(text, &end, 10)) > 0; text = end)
		numbers = lappend_int(numbers, (int) number);
	return numbers;
}

char *
mlc_slots_stretch(const List *numbers, int *next)
{
	int			end = Min(*next + HASH_SLOTS_A_CALL, list_length(numbers));
	StringInfoData text;

	initStringInfo(&text);
	for (; *next < end; (*next)++)
	{
		char		digits[16];

		if (text.len > 0)
			appendStringInfoChar(&text, ' ');
		appendBinaryStringInfo(&text, digits, pg_ultoa_n(list_nth_int(numbers, *next), digits));
	}
	return text.data;
}

int
mlc_slots_hash_slot(int number)
{
	char		digits[16];

	return mlc_cluster_slot(digits, pg_ultoa_n(number, digits));
}
