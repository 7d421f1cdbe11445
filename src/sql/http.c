/*-------------------------------------------------------------------------
 *
 * sql/http.c
 *	  SQL: how a key is spelled in the headers of a page.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/utf8.h"
#include "fmgr.h"
#include "http/provider.h"
#include "utils/builtins.h"

PG_FUNCTION_INFO_V1(mlc_sql_surrogate_key);

/* mlcache.surrogate_key(key) */
Datum
mlc_sql_surrogate_key(PG_FUNCTION_ARGS)
{
	char	   *key = text_to_cstring(PG_GETARG_TEXT_PP(0));
	char		surrogate[MLC_SURROGATE_LEN + 1];

	mlc_utf8_prepare();
	mlc_provider_spell(key, strlen(key), surrogate);
	PG_RETURN_TEXT_P(cstring_to_text(surrogate));
}
