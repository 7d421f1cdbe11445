/*-------------------------------------------------------------------------
 *
 * redis/calls_state.h
 *	  Calls about a namespace: its state, its keys, and whose it is.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_REDIS_CALLS_STATE_H
#define MLC_REDIS_CALLS_STATE_H

#include "redis/calls.h"

/* What mlc_state says.  What is missing is an empty string. */
typedef struct MlcStateAnswer
{
	const char *sysid;
	const char *applied;
	const char *applying;
	const char *nonce;
	bool		armed;
} MlcStateAnswer;

static inline MlcStateAnswer *
mlc_call_read_state(const MlcReply *reply)
{
	MlcStateAnswer *state = palloc(sizeof(MlcStateAnswer));

	state->sysid = reply->elements[0]->str;
	state->applied = reply->elements[1]->str;
	state->applying = reply->elements[2]->str;
	state->nonce = reply->elements[3]->str;
	state->armed = reply->elements[4]->integer == 1;
	return state;
}

static inline MlcCall *
mlc_call_state(const char *ns)
{
	return mlc_call("mlc_state", "[ssssi", "s", ns);
}

static inline MlcCall *
mlc_call_disarm(const char *ns, const char *nonce, const char *sysid)
{
	return mlc_call("mlc_disarm", "+", "sss", ns, nonce, sysid);
}

static inline MlcCall *
mlc_call_begin(const char *ns, const char *nonce, const char *sysid, MlcVersion applied, MlcVersion purged)
{
	return mlc_call("mlc_begin", "+", "sssvv", ns, nonce, sysid, applied, purged);
}

static inline MlcCall *
mlc_call_adopt(const char *ns, const char *old, const char *nonce)
{
	return mlc_call("mlc_adopt", "i", "sss", ns, old, nonce);
}

static inline MlcCall *
mlc_call_arm(const char *ns, const char *nonce)
{
	return mlc_call("mlc_arm", "+", "ss", ns, nonce);
}

static inline MlcCall *
mlc_call_barrier(const char *ns, const char *holder, MlcVersion version)
{
	return mlc_call("mlc_barrier", "i", "ssv", ns, holder, version);
}

static inline MlcCall *
mlc_call_lagging(const char *ns, int64 time)
{
	return mlc_call("mlc_lagging", "i", "sl", ns, time);
}

/* nonce may be NULL for any arming.  Some ACLs allow only one of the two commands. */
static inline MlcCall *
mlc_call_suspend(const char *ns, const char *holder, const char *nonce, bool read_only)
{
	MlcCall    *call = mlc_call("mlc_suspend", "i", "sss", ns, holder, nonce);

	if (read_only)
	{
		call->cmd.argv[0] = "FCALL_RO";
		call->cmd.argvlen[0] = strlen("FCALL_RO");
	}
	return call;
}

static inline MlcCall *
mlc_call_prolong(const char *ns, const char *nonce, int64 deadline)
{
	return mlc_call("mlc_prolong", "i", "ssl", ns, nonce, deadline);
}

static inline MlcCall *
mlc_call_vouch(const char *ns, const char *nonce, int64 deadline)
{
	return mlc_call("mlc_vouch", "i", "ssl", ns, nonce, deadline);
}

/* keys are removed first, unless that is NULL. */
static inline MlcCall *
mlc_call_publish(const MlcArgs *keys, const char *ns, const char *nonce, MlcVersion expected,
				 MlcVersion applied, MlcVersion applying)
{
	return mlc_call(keys ? "mlc_unlink_and_publish" : "mlc_publish", "i", "A;ssvvv", keys, ns, nonce,
					expected, applied, applying);
}

/* rules are the texts of their ids. */
static inline MlcCall *
mlc_call_stream(const char *ns, int cap, bool here, MlcVersion version, const List *rules)
{
	return mlc_call("mlc_stream", "+", "sddvL", ns, cap, here, version, rules);
}

static inline MlcCall *
mlc_call_stream_fit(const char *ns, int64 cap, int64 maxmemory)
{
	return mlc_call("mlc_stream_fit", "i", "sll", ns, cap, maxmemory);
}

#define MLC_ANY_TURN (-1)

static inline MlcCall *
mlc_call_streamed(const char *ns, bool settle, int64 last_turn)
{
	return mlc_call("mlc_streamed", "S", "sdl", ns, settle, last_turn);
}

static inline MlcCall *
mlc_call_stream_add(const char *stream, const char *ns, const char *nonce, int64 turn, int64 cap,
					MlcVersion complete, const char *page, const MlcArgs *runs)
{
	return mlc_call("mlc_stream_add", "i", "s;ssllvsA", stream, ns, nonce, turn, cap, complete, page, runs);
}

static inline MlcCall *
mlc_call_place(const char *ns, const char *tag)
{
	return mlc_call("mlc_place", "+", "ss", ns, tag);
}

static inline MlcCall *
mlc_call_record_number(const char *ns, int64 number, MlcVersion floor)
{
	return mlc_call("mlc_record_number", "i", "ssv", ns, psprintf(INT64_FORMAT, number), floor);
}

static inline MlcCall *
mlc_call_placed(const char *ns)
{
	return mlc_call("mlc_placed", "s", "s", ns);
}

static inline MlcCall *
mlc_call_replace(const char *ns, const char *old, const char *nonce, const char *tag,
				 const char *sysid, MlcVersion applied)
{
	return mlc_call("mlc_replace", "i", "sssssv", ns, old, nonce, tag, sysid, applied);
}

/* Unless listed is set, the answer may be empty. */
static inline MlcCall *
mlc_call_templates(const char *ns, bool only, bool listed, const List *templates)
{
	return mlc_call("mlc_templates", "S", "ssL", ns, only ? "1" : listed ? "0" : "add", templates);
}

static inline MlcCall *
mlc_call_shape(const char *ns, int rule, const MlcArgs *shape)
{
	return mlc_call("mlc_shape", "+", "sdA", ns, rule, shape);
}

static inline MlcCall *
mlc_call_keep_shapes(const char *ns, const MlcArgs *rules)
{
	return mlc_call("mlc_keep_shapes", "+", "sA", ns, rules);
}

static inline MlcCall *
mlc_call_unfed(const char *ns, const MlcArgs *templates)
{
	return mlc_call("mlc_unfed", "+", "sA", ns, templates);
}

/* rules are the texts of their ids. */
static inline MlcCall *
mlc_call_block(const char *ns, const char *nonce, bool all, const List *rules)
{
	return mlc_call("mlc_block", "+", "ssdL", ns, nonce, all, rules);
}

static inline MlcCall *
mlc_call_utf8(const char *ns, bool set)
{
	return mlc_call("mlc_utf8", "i", "sd", ns, set);
}

static inline MlcCall *
mlc_call_refill(const char *ns, int rule, const char *token, bool finished)
{
	return mlc_call("mlc_refill", "s", "sdsd", ns, rule, token, finished);
}

static inline MlcCall *
mlc_call_may_measure(void)
{
	return mlc_call("mlc_may_measure", "i", "");
}

/* rule is the text of an id, or NULL for all. */
static inline MlcCall *
mlc_call_incomplete(const char *ns, const char *rule)
{
	return mlc_call("mlc_incomplete", "+", "ss", ns, rule);
}

/* -> 1 if an earlier relay has left rows that it meant to load again. */
static inline MlcCall *
mlc_call_reloading(const char *ns, int64 relay, bool waiting)
{
	return mlc_call("mlc_reloading", "i", "sld", ns, relay, (int) waiting);
}

static inline MlcCall *
mlc_call_process(int64 name)
{
	return mlc_call("mlc_process", "s", "l", name);
}

/* mlc_claim_list() reads the answer. */
static inline MlcCall *
mlc_call_claims(const char *ns, int db)
{
	return mlc_call("mlc_claims", "[iii", "sd", ns, db);
}

static inline MlcCall *
mlc_call_claim(const char *ns, int db, int64 serial, const char *holder, const char *label,
			   int64 timeline, const char *visit, bool forget, const char *losers,
			   const List *templates)
{
	return mlc_call("mlc_claim", "i", "sdlsslsdsL", ns, db, serial, holder, label, timeline,
					visit, forget, losers, templates);
}

static inline MlcCall *
mlc_call_holds(const char *ns, const char *holder)
{
	return mlc_call("mlc_holds", "i", "ss", ns, holder);
}

static inline MlcCall *
mlc_call_visited(const char *ns, int db, const char *visit)
{
	return mlc_call("mlc_visited", "i", "sds", ns, db, visit);
}

static inline MlcCall *
mlc_call_promoted(const char *ns, const char *promotion)
{
	return mlc_call("mlc_promoted", "+", "ss", ns, promotion);
}

static inline MlcCall *
mlc_call_evict(const char *ns, int db, const char *heir)
{
	return mlc_call("mlc_evict", "+", "sds", ns, db, heir);
}

static inline MlcCall *
mlc_call_leave(const char *ns, const char *visit, const char *step)
{
	return mlc_call("mlc_leave", "i", "sss", ns, visit, step);
}

#endif							/* MLC_REDIS_CALLS_STATE_H */
