/*-------------------------------------------------------------------------
 *
 * delivery/deliver/login.c
 *	  Takes up a new user name or password without ending a connection.
 *
 * Cloud services hand out tokens that last an hour.  A new connection for each would
 * shut L1, decode the redelivery window again, and behind Sentinel wait for the end
 * of a term.  So the relay sends AUTH over the connections that it has.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/list.h"
#include "delivery/deliver/login.h"
#include "delivery/deliver/pipeline.h"
#include "redis/visit.h"
#include "utils/memutils.h"

static List *
without_login(List *settings)
{
	List	   *others = NIL;

	foreach_ptr(DefElem, setting, settings)
	{
		if (strcmp(setting->defname, "username") != 0 && strcmp(setting->defname, "password") != 0)
			others = lappend(others, setting);
	}
	return others;
}

/* The reply is not quoted, since it may repeat the password. */
static bool
read_answer(MlcTarget *target, MlcReply *reply, void *arg)
{
	if (reply->type == MLC_REPLY_ERROR)
		mlc_target_fail(target, "Redis has refused the new password.");
	return true;
}

static void
log_in(MlcTarget *target)
{
	const MlcRedisOptions *options = &target->server->options;
	const char *username = options->username ? options->username : "default";

	mlc_pipeline_ask(target, mlc_call_simple(NULL, "AUTH", username, options->password, NULL), read_answer, NULL);
	(void) mlc_pipeline_push(target);
}

static void
take_over(MlcDestination *destination, const MlcServer *now)
{
	MlcServer  *server = destination->server;
	MemoryContext old;

	if (destination->login == NULL)
		destination->login = AllocSetContextCreate(destination->context, "mlcache login", ALLOCSET_SMALL_SIZES);
	MemoryContextReset(destination->login);
	old = MemoryContextSwitchTo(destination->login);
	server->settings = copyObjectImpl(now->settings);
	server->fingerprint = pstrdup(now->fingerprint);
	server->options.username = mlc_server_option(server->settings, "username");
	server->options.password = mlc_server_option(server->settings, "password");
	MemoryContextSwitchTo(old);
}

bool
mlc_login_renew(MlcDestination *destination, const MlcServer *now)
{
	MlcServer  *server = destination->server;
	MlcVisit   *visit;

	if (now->options.password == NULL || !equal(without_login(now->settings), without_login(server->settings)))
		return false;
	foreach_ptr(MlcTarget, target, destination->targets)
	{
		if (!mlc_target_is_live(target))
			return false;
	}
	take_over(destination, now);
	foreach_ptr(MlcTarget, target, destination->targets)
		log_in(target);

	/*
	 * Whoever clears this Redis when its server is gone logs in as the file
	 * says.
	 */
	visit = mlc_visit_find(server, MLC_VISIT_USED);
	if (visit)
		mlc_visit_record(server, MLC_VISIT_USED, visit->id);
	return true;
}
