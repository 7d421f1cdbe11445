/*-------------------------------------------------------------------------
 *
 * model/keyparts.c
 *	  Sets of keys of which only some values are known.
 *
 * A changed product gives the id in 'product:{id}:{locale}', but no locale.  A scan then reads
 * each key in every possible way, and looks its values up.  A glob would not do, since a scan
 * takes only one.  Two values with one hash cost a needless deletion.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "common/hashfn.h"
#include "lib/qunique.h"
#include "model/keyparts.h"
#include "model/spellings.h"
#include "nodes/pg_list.h"

#define HASH_BITS (64 - MLC_KEY_MAX_COLUMNS)

struct MlcPartsIndex
{
	const MlcTemplate *template;
	List	   *masks;			/* the distinct sets of known columns */
	size_t		count;
	MlcKeyParts members[FLEXIBLE_ARRAY_MEMBER]; /* sorted */
};

/* Without padding and trailing decimal zeros.  A signature does not tell char(n) and numeric from text. */
static int
shortest_length(const char *text, size_t len)
{
	const char *point = memchr(text, '.', len);

	while (len > 0 && (text[len - 1] == ' ' || (point && text[len - 1] == '0')))
		len--;
	return (int) (point && point + 1 == text + len ? len - 1 : len);
}

static MlcKeyParts
hash_parts(const MlcTemplate *template, int mask, const char *const *values, const size_t *lens)
{
	uint64		hash = 0;

	for (int i = 0; i < MLC_KEY_MAX_COLUMNS; i++)
	{
		const char *boolean;

		if ((mask & (1 << i)) == 0)
			continue;
		boolean = mlc_spellings_boolean(template, i, values[i], lens[i]);
		hash = hash_bytes_extended((const unsigned char *) (boolean ? boolean : values[i]),
								   boolean ? 1 : shortest_length(values[i], lens[i]), hash);
	}
	return ((uint64) mask << HASH_BITS) | (hash >> MLC_KEY_MAX_COLUMNS);
}

void
mlc_keyparts_add(StringInfo set, const MlcTemplate *template, const char *const *values)
{
	size_t		lens[MLC_KEY_MAX_COLUMNS] = {0};
	int			mask = 0;
	MlcKeyParts parts;

	for (int i = 0; i < template->ncolumns; i++)
	{
		if (values[i] == NULL)
			continue;
		lens[i] = strlen(values[i]);
		mask |= 1 << i;
	}
	parts = hash_parts(template, mask, values, lens);
	appendBinaryStringInfo(set, (const char *) &parts, sizeof(parts));
}

static int
compare_parts(const void *a, const void *b)
{
	MlcKeyParts x = *(const MlcKeyParts *) a;
	MlcKeyParts y = *(const MlcKeyParts *) b;

	return (x > y) - (x < y);
}

MlcPartsIndex *
mlc_keyparts_index(const StringInfoData *set, const MlcTemplate *template)
{
	MlcPartsIndex *index = palloc0(sizeof(MlcPartsIndex) + set->len);

	index->template = template;
	index->count = set->len / sizeof(MlcKeyParts);
	memcpy(index->members, set->data, set->len);
	qsort(index->members, index->count, sizeof(MlcKeyParts), compare_parts);
	index->count = qunique(index->members, index->count, sizeof(MlcKeyParts), compare_parts);
	for (size_t i = 0; i < index->count; i++)
		index->masks = list_append_unique_int(index->masks, (int) (index->members[i] >> HASH_BITS));
	return index;
}

static bool
has_reading(const char *const *values, const size_t *lens, void *arg)
{
	MlcPartsIndex *index = arg;

	for (int i = 0; i < list_length(index->masks); i++)
	{
		MlcKeyParts parts = hash_parts(index->template, list_nth_int(index->masks, i), values, lens);

		if (bsearch(&parts, index->members, index->count, sizeof(MlcKeyParts), compare_parts))
			return true;
	}
	return false;
}

bool
mlc_keyparts_match(MlcPartsIndex *index, const char *key, size_t len)
{
	return mlc_key_any_reading(index->template, key, len, has_reading, index);
}
