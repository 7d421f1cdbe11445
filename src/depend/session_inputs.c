/*-------------------------------------------------------------------------
 *
 * depend/session_inputs.c
 *	  Tells all open recordings what a load takes from the clock and from its session.
 *
 * One judge sees what runs, but each recording has its own key and ttl.  The key of a stamped
 * load grows by what it has read (analysis/stable_exprs.c).  Any other key was made before the load, so
 * its reader refuses what that lacks (depend/scope_check.c).
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/fault.h"
#include "depend/observations.h"
#include "depend/scope_check.h"
#include "depend/session_inputs.h"

static void
need_ttl(MlcRecording *recording, const char *how)
{
	/* A plain statement cannot be given one. */
	const char *advice = recording->observed->unasked ? "" : ", and has no ttl";

	if (!recording->has_ttl)
		mlc_recording_refuse_one(recording, mlc_reason(MLC_WHY_CLOCK, how, advice));
}

void
mlc_inputs_now(const char *how)
{
	/* The entry of a plain statement holds what it has taken from that time. */
	foreach_recording(recording)
	{
		if (!recording->observed->unasked)
			need_ttl(recording, how);
	}
}

void
mlc_inputs_clock(const char *how)
{
	foreach_recording(recording)
		need_ttl(recording, how);
}

void
mlc_inputs_text_time(void)
{
	foreach_recording(recording)
		recording->observed->makes_times = true;
}

void
mlc_inputs_setting(const char *name)
{
	foreach_recording(recording)
	{
		if (recording->reader != NULL)
			mlc_recording_refuse_one(recording, mlc_scope_check_setting(recording->reader, name));
	}
}

void
mlc_inputs_role(bool login)
{
	foreach_recording(recording)
	{
		recording->observed->sees_role = true;
		if (recording->reader != NULL)
			mlc_recording_refuse_one(recording, mlc_scope_check_role(recording->reader, login));
		else if (login)
		{
			/*
			 * An audit cannot become the login, and notices that by this
			 * setting.
			 */
			mlc_stable_add_name(&recording->observed->values, MLC_SCOPE_LOGIN);
		}
	}
}

void
mlc_inputs_zone(void)
{
	foreach_recording(recording)
	{
		recording->observed->sees_zone = true;

		/* The key of a query has all formats. */
		if (recording->named)
			mlc_recording_refuse_one(recording, mlc_scope_check_zone(recording->reader));
	}
}

void
mlc_inputs_plpgsql(void)
{
	foreach_recording(recording)
	{
		recording->observed->runs_plpgsql = true;
		if (recording->reader != NULL)
			mlc_recording_refuse_one(recording, mlc_scope_check_plpgsql(recording->reader));
	}
}

/* A hit would not set it.  Only an application's own recording can make up for that. */
static bool
may_set(const MlcRecording *recording, const char *name, bool prepares)
{
	if (!recording->named)
		return false;
	if (pg_strncasecmp(name, "mlcache.", strlen("mlcache.")) == 0)
		return true;

	/* The values of the scope must hold at the end. */
	if (pg_strcasecmp(name, MLC_SCOPE_ROLE) != 0 && mlc_scope_find(recording->scope, name))
		return true;
	if (!prepares || !mlc_recording_is_at_top(recording))
		return false;
	if (name[0] == '\0')
		return recording->fixed == NIL;
	return mlc_scope_find(recording->fixed, name) == NULL;
}

void
mlc_inputs_set(const char *name, bool prepares)
{
	foreach_recording(recording)
	{
		if (recording->reader != NULL)
			mlc_scope_check_unsettle(recording->reader);
		if (!may_set(recording, name, prepares) && !MLC_FAULT_SKIP("verdict-sets"))
			mlc_recording_refuse_one(recording, mlc_reason(MLC_WHY_SETS_SETTING));
	}
}
