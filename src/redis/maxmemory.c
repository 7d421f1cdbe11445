/*-------------------------------------------------------------------------
 *
 * redis/maxmemory.c
 *	  Reads a Redis' maxmemory and its eviction policy.
 *
 * INFO and CONFIG GET both tell them.  Hosted services hide CONFIG or leave fields out of INFO,
 * and an ACL may lack either command.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "redis/maxmemory.h"

MlcCall *
mlc_maxmemory_question(MlcMaxmemorySource source)
{
	if (source == MLC_MAXMEMORY_INFO)
		return mlc_call_simple("s", "INFO", "memory", NULL);
	return mlc_call_simple("S", "CONFIG", "GET", "maxmemory*", NULL);
}

/* Where a value begins in the reply of either source, or NULL. */
static const char *
find_value(const MlcReply *reply, const char *info_label, const char *setting)
{
	const char *line;

	if (reply->type != MLC_REPLY_STRING)
		return mlc_reply_field(reply, setting);
	line = strstr(reply->str, info_label);
	return line ? line + strlen(info_label) : NULL;
}

bool
mlc_maxmemory_read(const MlcReply *reply, MlcMaxmemory *maxmemory)
{
	const char *bytes = find_value(reply, "\nmaxmemory:", "maxmemory");
	const char *policy = find_value(reply, "\nmaxmemory_policy:", "maxmemory-policy");

	if (bytes)
		maxmemory->bytes = strtoi64(bytes, NULL, 10);
	if (policy)
		strlcpy(maxmemory->policy, policy, Min(sizeof(maxmemory->policy), strcspn(policy, "\r\n") + 1));
	return bytes != NULL;
}

bool
mlc_maxmemory_ask(MlcConn *conn, MlcMaxmemory *maxmemory)
{
	memset(maxmemory, 0, sizeof(MlcMaxmemory));
	maxmemory->source = MLC_MAXMEMORY_UNTOLD;
	for (MlcMaxmemorySource source = MLC_MAXMEMORY_INFO; source != MLC_MAXMEMORY_UNTOLD; source++)
	{
		MlcReply   *reply = mlc_call_ask(conn, mlc_maxmemory_question(source));

		if (reply == NULL)
			return false;
		if (mlc_maxmemory_read(reply, maxmemory))
			maxmemory->source = Min(maxmemory->source, source);
		if (maxmemory->source != MLC_MAXMEMORY_UNTOLD && maxmemory->policy[0] != '\0')
			break;
	}
	return true;
}
