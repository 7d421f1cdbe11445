/*-------------------------------------------------------------------------
 *
 * rule/written.c
 *	  What mlcache.document says about the text of a document.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "rule/settings.h"
#include "rule/spi.h"
#include "rule/written.h"

MlcWritten *
mlc_written_read(int32 document)
{
	List	   *rows = mlc_spi_run(psprintf("SELECT query, shape, drift, last_query, setting FROM mlcache.document"
											" LEFT JOIN unnest(parser_settings) setting ON true WHERE rule = %d", document));
	MlcWritten *written;
	char	  **first;

	if (rows == NIL)
		return NULL;
	first = linitial(rows);
	written = palloc0(sizeof(MlcWritten));
	written->text = first[0];
	written->select = mlc_settings_split(written->text, &written->given);
	written->shape = first[1];
	written->drift = first[2];
	written->last_query = first[3];
	for (int i = 0; first[4] && i < list_length(rows); i++)
		written->parser = lappend(written->parser, ((char **) list_nth(rows, i))[4]);
	return written;
}

bool
mlc_written_is_put_off(int32 document)
{
	return mlc_spi_is_unfollowed(document) &&
		mlc_spi_run(psprintf("SELECT FROM mlcache.document WHERE rule = %d AND unchecked", document)) != NIL;
}
