/*-------------------------------------------------------------------------
 *
 * results/sample.c
 *	  A cached statement with all that an audit needs to run it again.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/list.h"
#include "depend/keyed_settings.h"
#include "depend/scope.h"
#include "libpq/pqformat.h"
#include "miscadmin.h"
#include "results/sample.h"
#include "rule/watched.h"
#include "shm/samples.h"
#include "store/query_text.h"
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
	MlcText		text = mlc_text_of(query->sourceText, query->plannedstmt->stmt_location, query->plannedstmt->stmt_len);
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
	mlc_samples_keep(MLC_SAMPLE_STATEMENT, hash_bytes_extended((const unsigned char *) out.data, out.len, 0), &out);
}

static MlcStatementSample *
read_sample(StringInfo in)
{
	MlcStatementSample *sample = palloc0(sizeof(MlcStatementSample));
	char	   *params;

	sample->role = pq_getmsgint(in, sizeof(Oid));
	sample->login = pq_getmsgint(in, sizeof(Oid));
	pq_copymsgbytes(in, (char *) &sample->key, sizeof(sample->key));
	sample->text = pq_getmsgrawstring(in);
	for (const char *name; *(name = pq_getmsgrawstring(in));)
		sample->settings = lappend(sample->settings, mlc_scope_item(name, pq_getmsgrawstring(in)));
	params = in->data + in->cursor;
	sample->params = RestoreParamList(&params);
	return sample;
}

MlcStatementSample *
mlc_statement_sample_next(int *cursor, Oid relid)
{
	StringInfoData in;

	for (initStringInfo(&in); mlc_samples_next(MLC_SAMPLE_STATEMENT, cursor, &in); resetStringInfo(&in))
	{
		bool		reads = false;

		for (Oid read; OidIsValid(read = pq_getmsgint(&in, sizeof(Oid)));)
			reads = reads || mlc_watched_root(read) == mlc_watched_root(relid);
		if (reads)
			return read_sample(&in);
	}
	return NULL;
}
