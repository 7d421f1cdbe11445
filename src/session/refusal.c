/*-------------------------------------------------------------------------
 *
 * session/refusal.c
 *	  What fails for sessions on a server that still serves the relay.
 *
 * The relay keeps one old connection and sets no marks, so it notices neither a
 * rotated password, nor maxclients, nor a refused quarantine.  Sessions and the
 * monitor report these through shm/trouble.  A report ends with the next
 * success of the same kind.  It also stops counting when the relay finds the
 * server down, which says more, or has connected since.
 *
 * Locks: MlcShared.lock and that of shm/trouble, one at a time.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "foreign/foreign.h"
#include "miscadmin.h"
#include "session/refusal.h"
#include "shm/trouble.h"
#include "utils/builtins.h"

#define CHECK_SETUP "SELECT * FROM mlcache.check_setup();"
#define ACL_USER " -- and username, if Redis has ACL users"
#define RULE_SUFFIX ", rule "

char *
mlc_refusal_label(const char *server, const char *node)
{
	return node[0] != '\0' ? psprintf("%s (%s)", server, node) : pstrdup(server);
}

char *
mlc_refusal_hint(const char *server, MlcRedisError kind)
{
	const char *name = quote_identifier(server);

	switch (kind)
	{
		case MLC_REDIS_FULL:
			return psprintf("CONFIG SET maxclients N, in Redis, with room for %d connections from this PostgreSQL",
							MaxBackends);
		case MLC_REDIS_OTHER_CLUSTER:
			return psprintf("Only if the whole cluster was made anew, or all its nodes were replaced: SELECT mlcache.take_over(%s);", quote_literal_cstr(server));
		case MLC_REDIS_TLS_NAME:
			return psprintf("Set the option tls_server_name of the server %s to a name in the certificate, or give Redis another certificate.", name);
		case MLC_REDIS_TLS_UNTRUSTED:
			return psprintf("Set the option tls_ca_file of the server %s to the authority that has signed it, or give Redis another certificate.", name);
		case MLC_REDIS_TLS_EXPIRED:
			return psprintf("Renew the certificate of Redis, or that of its authority in tls_ca_file of the server %s, or correct this machine's clock.", name);
		case MLC_REDIS_TLS_REFUSED:
			return psprintf("Replace the certificate in tls_cert_file of the user mapping of the server %s by a current one from an authority that Redis trusts.", name);
		case MLC_REDIS_TLS_FILE:
			return pstrdup("It must be a PEM file that PostgreSQL's operating system user can read, without a passphrase.");
		case MLC_REDIS_SENTINEL_PASSWORD:
			return psprintf("Set the option sentinel_password in the user mapping of the server %s.", name);
		case MLC_REDIS_PASSWORD_UNWANTED:
			return psprintf("ALTER USER MAPPING FOR PUBLIC SERVER %s OPTIONS (DROP password);", name);
		case MLC_REDIS_PASSWORD_WRONG:
			return psprintf("ALTER USER MAPPING FOR PUBLIC SERVER %s OPTIONS (SET password '...');" ACL_USER, name);
		case MLC_REDIS_PASSWORD_MISSING:
			return psprintf("CREATE USER MAPPING FOR PUBLIC SERVER %s OPTIONS (password '...');" ACL_USER, name);
		default:
			return NULL;
	}
}

void
mlc_refusal_connected(const char *server, const char *label, MlcRedisError kind, const char *error)
{
	char	   *cure;

	if (error == NULL)
	{
		mlc_trouble_clear(MyDatabaseId, MLC_FINDING_CONNECTIONS_FAIL, label);
		return;
	}
	cure = mlc_refusal_hint(server, kind);
	(void) mlc_trouble_report(MyDatabaseId, MLC_FINDING_CONNECTIONS_FAIL, label,
							  psprintf("Sessions cannot connect, so they read the tables, and their commits under strong rules fail, or warn under on_unreachable => 'degrade': %s",
									   error),
							  cure ? cure : CHECK_SETUP);
}

void
mlc_refusal_quarantined(const char *label, int32 rule, const char *error)
{
	char		subject[sizeof(((MlcTrouble *) NULL)->subject)];

	if (error == NULL && !mlc_trouble_any(MLC_FINDING_QUARANTINE_FAILED))
		return;

	/* The commits of other rules may succeed, and must not hide this one. */
	snprintf(subject, sizeof(subject), "%s" RULE_SUFFIX "%d", label, rule);
	if (error == NULL)
		mlc_trouble_clear(MyDatabaseId, MLC_FINDING_QUARANTINE_FAILED, subject);
	else
		(void) mlc_trouble_report(MyDatabaseId, MLC_FINDING_QUARANTINE_FAILED, subject,
								  psprintf("Commits under strong rules fail, or warn under on_unreachable => 'degrade': %s", error),
								  CHECK_SETUP " -- to go on without the cache: SELECT mlcache.disable();");
}

static bool
is_refusal(const MlcTrouble *trouble)
{
	return trouble->kind == MLC_FINDING_CONNECTIONS_FAIL || trouble->kind == MLC_FINDING_QUARANTINE_FAILED;
}

static bool
is_about(const MlcTrouble *trouble, const char *label)
{
	size_t		len = strlen(label);

	return strncmp(trouble->subject, label, len) == 0 &&
		(trouble->subject[len] == '\0' ||
		 strncmp(trouble->subject + len, RULE_SUFFIX, strlen(RULE_SUFFIX)) == 0);
}

/* Does it count for this server (InvalidOid: any) and node (NULL: any)? */
static bool
counts(const MlcTrouble *trouble, Oid serverid, const char *node)
{
	MlcRelayShared *relay = mlc_segment_my_relay();

	for (int i = 0; relay && i < MLC_MAX_TARGETS; i++)
	{
		MlcTargetStat stat;
		ForeignServer *server;

		LWLockAcquire(mlc_shared->lock, LW_SHARED);
		stat = relay->targets[i];
		LWLockRelease(mlc_shared->lock);
		if (stat.state == MLC_TARGET_UNUSED || stat.state == MLC_TARGET_DOWN ||
			stat.state == MLC_TARGET_GIVEN_UP || stat.catch_up_at > trouble->last_at)
			continue;
		if ((OidIsValid(serverid) && stat.serverid != serverid) ||
			(node && strcmp(stat.node, node) != 0))
			continue;
		server = GetForeignServerExtended(stat.serverid, FSV_MISSING_OK);
		if (server && (is_about(trouble, server->servername) ||
					   is_about(trouble, mlc_refusal_label(server->servername, stat.node))))
			return true;
	}
	return false;
}

bool
mlc_refusal_is_outdated(const MlcTrouble *trouble)
{
	return is_refusal(trouble) && !counts(trouble, InvalidOid, NULL);
}

MlcTrouble *
mlc_refusal_find(Oid serverid, const char *node)
{
	MlcTrouble *latest = NULL;
	ListCell   *lc;

	foreach(lc, mlc_trouble_list())
	{
		MlcTrouble *trouble = lfirst(lc);

		if (is_refusal(trouble) && counts(trouble, serverid, node) &&
			(latest == NULL || trouble->last_at > latest->last_at))
			latest = trouble;
	}
	return latest;
}
