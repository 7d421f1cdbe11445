/*-------------------------------------------------------------------------
 *
 * audit/takeover.c
 *	  The look at Redis with which a rule is attached.
 *
 * A template with a text column owns its prefix, which may hold logins and queues.  Such a
 * key may be a secret, so no message names one.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "audit/preview.h"
#include "audit/takeover.h"
#include "base/delays.h"
#include "base/list.h"
#include "base/subxact.h"
#include "ddl/document.h"
#include "foreign/foreign.h"
#include "model/keytype.h"
#include "rule/template.h"
#include "shm/segment.h"
#include "utils/builtins.h"

#define ATTACH_KEYS 200
#define ATTACH_TIMEOUT 500		/* ms */

struct MlcTakeover
{
	const MlcAttach *attach;
	bool		is_document;
	ErrorData  *error;
	const char *server;			/* where most keys have no row, or NULL */
	int			matching;
	int			without_row;
};

static void
sample_servers(void *arg)
{
	MlcTakeover *takeover = arg;
	const MlcAttach *attach = takeover->attach;
	MlcRule    *rule = takeover->is_document ? mlc_document_rule(attach->key) : mlc_check_draft(attach);

	if (!mlc_keytype_has_text(rule->template))
		return;
	foreach_ptr(ForeignServer, server, mlc_preview_servers(attach))
	{
		MlcPreview	preview = {rule, ATTACH_TIMEOUT, ATTACH_KEYS,.foreign_only = true};

		mlc_preview_sample(&preview, server->serverid);
		if (list_length(preview.without_row) <= list_length(preview.with_row))
			continue;
		takeover->server = server->servername;
		takeover->without_row = list_length(preview.without_row);
		takeover->matching = takeover->without_row + list_length(preview.with_row);
	}
}

MlcTakeover *
mlc_takeover_sample(const MlcAttach *attach, bool is_document)
{
	MlcTakeover *takeover = palloc0(sizeof(MlcTakeover));

	takeover->attach = attach;
	takeover->is_document = is_document;
	if (mlc_shared == NULL || attach->key == NULL || strcmp(attach->key, mlc_confirm_template) == 0)
		return takeover;

	/* An altered rule takes more keys only if it stops escaping its values. */
	if (attach->former &&
		(attach->former->template->verbatim || !mlc_template_is_verbatim(attach->action)))
		return takeover;
	takeover->error = mlc_subxact_try(sample_servers, takeover);
	return takeover;
}

void
mlc_takeover_check(const MlcTakeover *takeover)
{
	const MlcAttach *attach = takeover->attach;
	int			elevel = mlc_template_is_verbatim(attach->action) ? ERROR : WARNING;
	const char *advice = "mlcache.preview() shows what a template takes.";

	if (takeover->error == NULL && takeover->server == NULL)
		return;
	if (elevel == ERROR)
		advice = psprintf("%s To delete all that: SET mlcache.confirm_template = %s;",
						  advice, quote_literal_cstr(attach->key));
	if (takeover->error)
		ereport(elevel,
				(errcode(takeover->error->sqlerrcode),
				 errmsg("could not check the keys that match '%s': %s", attach->key,
						takeover->error->message),
				 errhint("%s", advice)));
	else
		ereport(elevel,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("most keys that match '%s' have no row", attach->key),
				 errdetail("Of %d such keys on server \"%s\", %d have none. The rule deletes them all.",
						   takeover->matching, takeover->server, takeover->without_row),
				 errhint("%s", advice)));
}
