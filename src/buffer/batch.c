/*-------------------------------------------------------------------------
 *
 * buffer/batch.c
 *	  Turns the hash of a sealed batch into changes.
 *
 * lua/merge_open.lua describes the fields.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "buffer/batch.h"
#include "mb/pg_wchar.h"
#include "merge/change.h"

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

static void
read_field(MlcSealedBatch *batch, MlcReply *name, MlcReply *value)
{
	bool		valid_name = make_valid(name);
	bool		valid_value = make_valid(value);
	char	   *form = cut(name->str, name, '\1');
	char	   *key = cut(form, name, '\1');
	MlcChange  *change;

	if (form == NULL && strcmp(name->str, "sealed") == 0)
		batch->is_there = true;
	if (key == NULL || (form[0] == '#' && (name->str[0] || !valid_name)))
		return;
	change = mlc_change_make(key);
	change->since = PG_INT64_MAX;
	if (form[0] == '#')
		change->since = strtoi64(value->str, NULL, 10);
	else if (form[0] == '@')
	{
		MlcStamp	stamp = strtoi64(value->str, NULL, 10);

		mlc_change_add(change, name->str, cut(cut(value->str, value, ' '), value, ' '), stamp);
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

MlcSealedBatch
mlc_sealed_read(MlcReply *fields)
{
	MlcSealedBatch batch = {0};
	List	   *gathered;
	ListCell   *lc;

	for (size_t i = 0; i + 1 < fields->nelements; i += 2)
		read_field(&batch, fields->elements[i], fields->elements[i + 1]);

	/* This joins the stamp of each key to its operands, if any are readable. */
	gathered = mlc_change_gather(batch.changes);
	batch.changes = NIL;
	foreach(lc, gathered)
	{
		if (((MlcChange *) lfirst(lc))->operands != NIL)
			batch.changes = lappend(batch.changes, lfirst(lc));
	}
	return batch;
}
