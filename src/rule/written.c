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
#include "utils/lsyscache.h"

bool
mlc_written_is_stored(void)
{
	return get_attnum(mlc_spi_document_relid(), "parser_settings") != InvalidAttrNumber;
}

MlcWritten *
mlc_written_read(int32 document)
{
	const char *sql = mlc_written_is_stored() ?
	"SELECT query, shape, drift, last_query, setting FROM mlcache.document"
	" LEFT JOIN unnest(parser_settings) setting ON true" :
	"SELECT query, shape, NULL, NULL, NULL FROM mlcache.document";
	List	   *rows = mlc_spi_run(psprintf("%s WHERE rule = %d", sql, document));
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
	return mlc_written_is_stored() && mlc_spi_is_unfollowed(document) &&
		mlc_spi_run(psprintf("SELECT FROM mlcache.document WHERE rule = %d AND unchecked", document)) != NIL;
}
