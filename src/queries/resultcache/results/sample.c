/*-------------------------------------------------------------------------
 *
 * queries/resultcache/results/sample.c
 *	  A cached statement with all that an audit needs to run it again.
 *
 * An entry has only a hash of its statement, so some loads leave a sample in
 * queries/shared/samples.c.  A sample holds, in this order: the Oids of the relations,
 * ended by InvalidOid; the two roles; the key; the text; names and values of
 * settings, ended by an empty name; and the parameters.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/list.h"
#include "libpq/pqformat.h"
#include "miscadmin.h"
#include "queries/recording/depend/keyed_settings.h"
#include "queries/recording/depend/scope.h"
#include "queries/resultcache/results/sample.h"
#include "queries/shared/query_text.h"
#include "queries/shared/samples.h"
#include "queries/shared/watched.h"
#include "utils/guc.h"

static void
put_string(StringInfo out, const char *string, Size len)
{
	appendBinaryStringInfo(out, string, (int) len);
	pq_sendbyte(out, '\0');
}

static void
put_setting(StringInfo out, const char *name)
{
	const char *value = mlc_scope_setting(name);

	if (value == NULL)
		return;
	put_string(out, name, strlen(name));
	put_string(out, value, strlen(value));
}

void
mlc_statement_sample_keep(const MlcEntryLoad *load, const QueryDesc *query, List *relids)
{
	MlcText		text = mlc_text_of(query->sourceText, query->plannedstmt->stmt_location,
								   query->plannedstmt->stmt_len);
	const MlcKeyedSettings *settings = mlc_keyed_settings();
	Size		params_size = EstimateParamListSpace(query->params);
	StringInfoData out;
	ListCell   *lc;
	char	   *end;

	if (params_size + (text.end - text.start) > MLC_SAMPLE_MAX)
		return;
	initStringInfo(&out);
	foreach(lc, relids)
		pq_sendint32(&out, lfirst_oid(lc));
	pq_sendint32(&out, InvalidOid);
	pq_sendint32(&out, GetUserId());
	pq_sendint32(&out, GetSessionUserId());
	appendBinaryStringInfo(&out, (const char *) &load->key, sizeof(load->key));
	put_string(&out, text.start, text.end - text.start);
	for (int i = 0; i < settings->count; i++)
		if (settings->all[i]->source != PGC_S_DEFAULT)
			put_setting(&out, settings->all[i]->name);
	foreach_ptr(char, name, load->read_settings)
		put_setting(&out, name);
	pq_sendbyte(&out, '\0');
	enlargeStringInfo(&out, (int) params_size);
	end = out.data + out.len;
	SerializeParamList(query->params, &end);
	out.len = (int) (end - out.data);
	mlc_samples_keep(MLC_SAMPLE_STATEMENT,
					 hash_bytes_extended((const unsigned char *) out.data, out.len, 0), &out);
}

/* Parses the part of a sample after its relations.  The result points into "in". */
static MlcStatementSample *
read_sample(StringInfo in)
{
	MlcStatementSample *sample = palloc0(sizeof(MlcStatementSample));
	char	   *params;

	sample->role = pq_getmsgint(in, sizeof(Oid));
	sample->login = pq_getmsgint(in, sizeof(Oid));
	pq_copymsgbytes(in, (char *) &sample->key, sizeof(sample->key));
	sample->text = pq_getmsgrawstring(in);
	for (;;)
	{
		const char *name = pq_getmsgrawstring(in);

		if (*name == '\0')
			break;
		sample->settings = lappend(sample->settings, mlc_scope_item(name, pq_getmsgrawstring(in)));
	}
	params = in->data + in->cursor;
	sample->params = RestoreParamList(&params);
	return sample;
}

/* Consumes all relations of a sample, and returns whether one has the same root as relid. */
static bool
sample_reads_relation(StringInfo in, Oid relid)
{
	bool		found = false;

	for (;;)
	{
		Oid			listed = pq_getmsgint(in, sizeof(Oid));

		if (!OidIsValid(listed))
			return found;
		if (!found)
			found = mlc_watched_root(listed) == mlc_watched_root(relid);
	}
}

MlcStatementSample *
mlc_statement_sample_next(int *cursor, Oid relid)
{
	StringInfoData in;

	initStringInfo(&in);
	while (mlc_samples_next(MLC_SAMPLE_STATEMENT, cursor, &in))
	{
		if (sample_reads_relation(&in, relid))
			return read_sample(&in);
		resetStringInfo(&in);
	}
	return NULL;
}
