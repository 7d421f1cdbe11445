/*-------------------------------------------------------------------------
 *
 * writeback/buffer/batch.c
 *	  Turns the hash of a sealed batch into changes.
 *
 * lua/merge_open.lua describes the fields.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/list.h"
#include "writeback/buffer/batch.h"
#include "mb/pg_wchar.h"
#include "writeback/merge/change.h"

/* Ends the text at a separator and returns what follows; NULL if there is none. */
static char *
cut(char *text, const MlcReply *whole, char separator)
{
	char	   *at = text ? memchr(text, separator, whole->str + whole->len - text) : NULL;

	if (at == NULL)
		return NULL;
	*at = '\0';
	return at + 1;
}

/* Is it valid text?  If not, all but its ASCII becomes question marks. */
static bool
make_valid(MlcReply *text)
{
	if (pg_verifymbstr(text->str, text->len, true))
		return true;
	for (size_t i = 0; i < text->len; i++)
		if (text->str[i] == '\0' || IS_HIGHBIT_SET(text->str[i]))
			text->str[i] = '?';
	return false;
}

typedef struct BatchReading
{
	MlcSealedBatch batch;
	bool		has_ties;		/* version 1.1 noted none */
} BatchReading;

static void
read_field(BatchReading *reading, MlcReply *name, MlcReply *value)
{
	MlcSealedBatch *batch = &reading->batch;
	bool		valid_name = make_valid(name);
	bool		valid_value = make_valid(value);
	char	   *form = cut(name->str, name, '\1');
	char	   *key = cut(form, name, '\1');
	MlcChange  *change;

	batch->is_there |= form == NULL && strcmp(name->str, "sealed") == 0;
	reading->has_ties |= form == NULL && strcmp(name->str, "ties") == 0;
	if (key == NULL || (form[0] == '#' && name->str[0]) || ((form[0] == '#' || form[0] == '&') && !valid_name))
		return;
	change = mlc_change_make(key);
	change->since = PG_INT64_MAX;
	if (form[0] == '#')
		change->since = strtoi64(value->str, NULL, 10);
	else if (form[0] == '&')
	{
		mlc_change_add(change, name->str, NULL, 0);
		mlc_change_add(change, form + 1, NULL, 0);
	}
	else if (form[0] == '@')
	{
		MlcStamp	stamp = strtoi64(value->str, NULL, 10);

		mlc_change_add(change, name->str, cut(cut(value->str, value, ' '), value, ' '), stamp)->remote = true;
	}
	else
		mlc_change_add(change, name->str, value->str, 0);
	if (valid_name && valid_value)
		batch->changes = lappend(batch->changes, change);
	else
	{
		change->sqlstate = ERRCODE_CHARACTER_NOT_IN_REPERTOIRE;
		change->error = "the change has characters that the database's encoding does not have";
		batch->unreadable = lappend(batch->unreadable, change);
	}
}

/* The number of a column among those that have been met, which it joins if it is new. */
static int
number_of(List **columns, const char *name)
{
	for (int i = 0; i < list_length(*columns); i++)
		if (strcmp(list_nth(*columns, i), name) == 0)
			return i;
	*columns = lappend(*columns, unconstify(char *, name));
	return list_length(*columns) - 1;
}

/* Makes changes of all fields of a key, one for each set of tied columns. */
static List *
untie(const MlcChange *whole, bool has_ties)
{
	int			n = list_length(whole->operands);
	int		   *sets = palloc(sizeof(int) * n); /* by column */
	MlcChange **changes = palloc0(sizeof(MlcChange *) * n); /* by set */
	List	   *columns = NIL;
	List	   *result = NIL;

	for (int i = 0; i < n; i++)
		sets[i] = has_ties ? i : 0;
	foreach_ptr(MlcChange, field, whole->parts)
		if (list_length(field->operands) == 2)
	{
		int			kept = sets[number_of(&columns, ((MlcOperand *) linitial(field->operands))->column)];
		int			joined = sets[number_of(&columns, ((MlcOperand *) lsecond(field->operands))->column)];

		for (int i = 0; i < list_length(columns); i++)
			sets[i] = sets[i] == joined ? kept : sets[i];
	}
	foreach_ptr(MlcChange, field, whole->parts)
		if (list_length(field->operands) == 1)
	{
		int			set = sets[number_of(&columns, ((MlcOperand *) linitial(field->operands))->column)];

		if (changes[set] == NULL)
		{
			changes[set] = mlc_change_make(whole->key);
			changes[set]->since = whole->since;
			result = lappend(result, changes[set]);
		}
		changes[set]->operands = lappend(changes[set]->operands, linitial(field->operands));
	}
	return result;
}

/* Each field is read as a change first: a key's stamp has no operand, and a tie has two. */
MlcSealedBatch
mlc_sealed_read(MlcReply *fields)
{
	BatchReading reading = {0};
	List	   *keys;

	for (size_t i = 0; i + 1 < fields->nelements; i += 2)
		read_field(&reading, fields->elements[i], fields->elements[i + 1]);
	keys = mlc_change_gather(reading.batch.changes);
	reading.batch.changes = NIL;
	foreach_ptr(MlcChange, whole, keys)
		reading.batch.changes = list_concat(reading.batch.changes, untie(whole, reading.has_ties));
	return reading.batch;
}
