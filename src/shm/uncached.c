/*-------------------------------------------------------------------------
 *
 * shm/uncached.c
 *	  The finding "value not cached": keys whose values had to be left out.
 *
 * A finding ends with the next change of its key, or after an hour.  Keys are
 * data of rows, so they go neither to the log nor into alerts.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/redact.h"
#include "miscadmin.h"
#include "shm/trouble.h"
#include "shm/uncached.h"

#define UNLOADED "The list of rows that wait to be loaded into Redis has exceeded mlcache.relay_work_mem."

static char *
cut(char *subject, const char *key, uint32 keylen)
{
	keylen = Min(keylen, MLC_UNCACHED_KEY - 1);
	memcpy(subject, key, keylen);
	subject[keylen] = '\0';
	return subject;
}

void
mlc_uncached_report(const char *key, uint32 keylen, const char *reason,
					const char *advice)
{
	char		subject[MLC_UNCACHED_KEY];

	(void) mlc_trouble_report(MyDatabaseId, MLC_FINDING_VALUE_NOT_CACHED, cut(subject, key, keylen),
							  reason, advice ? advice :
							  "SELECT * FROM mlcache.rules; -- correct the value, or leave its column out with attach(columns => ...)");
}

void
mlc_uncached_report_unloaded(const char *key, uint32 keylen)
{
	mlc_uncached_report(key, keylen, UNLOADED,
						"SELECT mlcache.warm(relation) FROM mlcache.rules WHERE action = 'replicate';");
}

char *
mlc_uncached_explain(const ErrorData *error)
{
	return psprintf("The value could not be computed: %s.", mlc_redact_message(error));
}

bool
mlc_uncached_any(void)
{
	return mlc_trouble_any(MLC_FINDING_VALUE_NOT_CACHED);
}

void
mlc_uncached_clear(const char *key, uint32 keylen)
{
	char		subject[MLC_UNCACHED_KEY];

	mlc_trouble_clear(MyDatabaseId, MLC_FINDING_VALUE_NOT_CACHED, cut(subject, key, keylen));
}

/* A NULL reason stands for any. */
static void
clear_matching(const MlcTemplate *template, const char *reason, TimestampTz until)
{
	List	   *troubles = mlc_trouble_list();
	ListCell   *lc;

	foreach(lc, troubles)
	{
		const MlcTrouble *trouble = lfirst(lc);
		const char *key = trouble->subject;
		char	   *values[MLC_KEY_MAX_COLUMNS];

		if (trouble->last_at > until || (reason && strcmp(trouble->detail, reason) != 0))
			continue;
		if (mlc_key_match(template, key, strlen(key), values))
			mlc_trouble_clear(MyDatabaseId, MLC_FINDING_VALUE_NOT_CACHED, key);
	}
	list_free_deep(troubles);
}

void
mlc_uncached_clear_template(const MlcTemplate *template)
{
	clear_matching(template, NULL, DT_NOEND);
}

void
mlc_uncached_clear_unloaded(const MlcTemplate *template, TimestampTz began_at)
{
	clear_matching(template, UNLOADED, began_at);
}
