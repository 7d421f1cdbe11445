/*-------------------------------------------------------------------------
 *
 * sql/write.c
 *	  SQL: what callers cache themselves, and remove: fetch, set, touch,
 *	  delete, invalidate, invalidate_tag, invalidate_pattern.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/compat.h"
#include "base/interval.h"
#include "commit/write.h"
#include "fmgr.h"
#include "queries/read/fetch.h"
#include "read/publisher.h"
#include "shm/segment.h"
#include "sql/arguments.h"
#include "utils/builtins.h"
#include "utils/timestamp.h"

PG_FUNCTION_INFO_V1(mlc_sql_fetch);
PG_FUNCTION_INFO_V1(mlc_sql_set);
PG_FUNCTION_INFO_V1(mlc_sql_touch);
PG_FUNCTION_INFO_V1(mlc_sql_delete);
PG_FUNCTION_INFO_V1(mlc_sql_invalidate);
PG_FUNCTION_INFO_V1(mlc_sql_invalidate_tag);
PG_FUNCTION_INFO_V1(mlc_sql_invalidate_pattern);

#define TAGS_MAX 64
#define TAG_MAX 1024			/* bytes */

static void
check_tag(const char *tag, uint32 len)
{
	if (len == 0 || len > TAG_MAX)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("a tag must have 1 to %d bytes", TAG_MAX)));
}

/* Tags; NULL means none. */
static int
tags_arg(FunctionCallInfo fcinfo, int n, const char ***tags, uint32 **lens)
{
	List	   *texts = mlc_arg_texts(fcinfo, n, "tags");
	int			count = list_length(texts);

	if (count > TAGS_MAX)
		ereport(ERROR,
				(errcode(ERRCODE_PROGRAM_LIMIT_EXCEEDED),
				 errmsg("there can be %d tags at most", TAGS_MAX)));
	*tags = palloc(sizeof(char *) * Max(count, 1));
	*lens = palloc(sizeof(uint32) * Max(count, 1));
	for (int i = 0; i < count; i++)
	{
		(*tags)[i] = list_nth(texts, i);
		(*lens)[i] = strlen((*tags)[i]);
		check_tag((*tags)[i], (*lens)[i]);
	}
	return count;
}

/* mlcache.fetch(key, query, params, ttl, tags) */
Datum
mlc_sql_fetch(PG_FUNCTION_ARGS)
{
	text	   *key = mlc_arg_text(fcinfo, 0, "key");
	MlcFetch	fetch;

	mlc_segment_require();
	memset(&fetch, 0, sizeof(fetch));
	fetch.key = VARDATA_ANY(key);
	fetch.keylen = VARSIZE_ANY_EXHDR(key);
	fetch.query = text_to_cstring(mlc_arg_text(fcinfo, 1, "query"));
	fetch.nparams = mlc_arg_params(fcinfo, 2, &fetch.params);
	if (PG_ARGISNULL(3))
		fetch.ttl = MLC_DEFAULT_EXPIRY;
	else if (mlc_interval_ms(PG_GETARG_INTERVAL_P(3)) < MLC_INTERVAL_MAX)
		fetch.ttl = mlc_arg_call_ttl(fcinfo, 3);
	fetch.ntags = tags_arg(fcinfo, 4, &fetch.tags, &fetch.lens);
	mlc_publisher_require_running(NULL, 0, NULL);
	PG_RETURN_TEXT_P(mlc_fetch(&fetch));
}

/* mlcache.set(key, value, ttl, tags) */
Datum
mlc_sql_set(PG_FUNCTION_ARGS)
{
	text	   *key = mlc_arg_text(fcinfo, 0, "key");
	text	   *value = mlc_arg_text(fcinfo, 1, "value");
	int64		ttl = mlc_arg_call_ttl(fcinfo, 2);
	const char **tags = NULL;
	uint32	   *lens = NULL;
	int			ntags = tags_arg(fcinfo, 3, &tags, &lens);

	mlc_write_set(VARDATA_ANY(key), VARSIZE_ANY_EXHDR(key),
				  VARDATA_ANY(value), VARSIZE_ANY_EXHDR(value), ttl, ntags,
				  tags, lens);
	PG_RETURN_VOID();
}

/* mlcache.touch(key, ttl) */
Datum
mlc_sql_touch(PG_FUNCTION_ARGS)
{
	text	   *key = mlc_arg_text(fcinfo, 0, "key");

	mlc_write_touch(VARDATA_ANY(key), VARSIZE_ANY_EXHDR(key),
					mlc_arg_call_ttl(fcinfo, 1));
	PG_RETURN_VOID();
}

/* mlcache.delete(key) */
Datum
mlc_sql_delete(PG_FUNCTION_ARGS)
{
	text	   *key = mlc_arg_text(fcinfo, 0, "key");

	mlc_write_delete(VARDATA_ANY(key), VARSIZE_ANY_EXHDR(key));
	PG_RETURN_VOID();
}

/* mlcache.invalidate(key) */
Datum
mlc_sql_invalidate(PG_FUNCTION_ARGS)
{
	text	   *key = mlc_arg_text(fcinfo, 0, "key");

	mlc_write_invalidate(VARDATA_ANY(key), VARSIZE_ANY_EXHDR(key));
	PG_RETURN_VOID();
}

/* mlcache.invalidate_tag(tag) */
Datum
mlc_sql_invalidate_tag(PG_FUNCTION_ARGS)
{
	text	   *tag = mlc_arg_text(fcinfo, 0, "tag");

	check_tag(VARDATA_ANY(tag), VARSIZE_ANY_EXHDR(tag));
	mlc_write_invalidate_tag(VARDATA_ANY(tag), VARSIZE_ANY_EXHDR(tag));
	PG_RETURN_VOID();
}

/* mlcache.invalidate_pattern(glob) */
Datum
mlc_sql_invalidate_pattern(PG_FUNCTION_ARGS)
{
	text	   *glob = mlc_arg_text(fcinfo, 0, "pattern");

	mlc_write_invalidate_pattern(VARDATA_ANY(glob), VARSIZE_ANY_EXHDR(glob));
	PG_RETURN_VOID();
}
