/*-------------------------------------------------------------------------
 *
 * queries/recording/depend/session_inputs.c
 *	  Tells all open recordings what a load takes from the clock and from its session.
 *
 * One judge sees what runs, but each recording has its own key and ttl.  The key of a stamped
 * load grows by what the load has read (queries/recording/analysis/stable_exprs.c).  Any other key was
 * made before the load, so its scope check refuses a load that reads more
 * (queries/recording/depend/scope_check.c).
 *
 * Locks: none of ours.  Must not: refuse one recording for what the key of another lacks.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/fault.h"
#include "queries/recording/depend/observations.h"
#include "queries/recording/depend/scope_check.h"
#include "queries/recording/depend/session_inputs.h"

static void
require_ttl(MlcRecording *recording, const char *how)
{
	const char *advice = ", and has no ttl";

	/* A plain statement cannot be given a ttl. */
	if (recording->observed->is_plain)
		advice = "";

	if (!recording->has_ttl)
		mlc_recording_refuse_one(recording, mlc_reason(MLC_WHY_CLOCK, how, advice));
}

void
mlc_inputs_now(const char *how)
{
	/* The entry of a plain statement holds what it has taken from that time. */
	foreach_recording(recording)
	{
		if (!recording->observed->is_plain)
			require_ttl(recording, how);
	}
}

void
mlc_inputs_clock(const char *how)
{
	foreach_recording(recording)
		require_ttl(recording, how);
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
		if (name[0] == '\0')
			recording->observed->sees_any_setting = true;
		if (recording->scope_check != NULL)
			mlc_recording_refuse_one(recording,
									 mlc_scope_check_setting(recording->scope_check, name));
	}
}

void
mlc_inputs_role(bool login)
{
	foreach_recording(recording)
	{
		recording->observed->sees_role = true;
		if (recording->scope_check != NULL)
			mlc_recording_refuse_one(recording,
									 mlc_scope_check_role(recording->scope_check, login));
		else if (login)
		{
			/*
			 * An audit cannot become the login, and notices that by this
			 * setting.
			 */
			mlc_stable_add_setting(&recording->observed->values, MLC_SCOPE_LOGIN);
		}
	}
}

void
mlc_inputs_plpgsql(void)
{
	foreach_recording(recording)
	{
		recording->observed->runs_plpgsql = true;
		if (recording->scope_check != NULL)
			mlc_recording_refuse_one(recording, mlc_scope_check_plpgsql(recording->scope_check));
	}
}

/*
 * May the load change this setting and still be stored?  A hit would skip the change, and only
 * an application's own recording can make up for that.
 */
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
		if (recording->scope_check != NULL)
			mlc_scope_check_note_change(recording->scope_check);
		if (may_set(recording, name, prepares))
			continue;
		if (MLC_FAULT_SKIP("verdict-sets"))
			continue;
		mlc_recording_refuse_one(recording, mlc_reason(MLC_WHY_SETS_SETTING));
	}
}
