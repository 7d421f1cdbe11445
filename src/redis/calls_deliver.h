/*-------------------------------------------------------------------------
 *
 * redis/calls_deliver.h
 *	  Calls that deliver changes, to single keys and to many in steps.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_REDIS_CALLS_DELIVER_H
#define MLC_REDIS_CALLS_DELIVER_H

#include "redis/cursor.h"

/* With many_slots, for a master of a cluster, this is mlc_deliver. */
static inline MlcCall *
mlc_call_apply(bool many_slots, const MlcArgs *keys, const char *ns, const char *nonce,
			   const char *op, int64 ttl, const char *versions, const MlcArgs *payloads)
{
	return many_slots ?
		mlc_call("mlc_deliver", MLC_CALL_COUNTS, "ssslsZ", ns, nonce, op, ttl, versions, keys, payloads) :
		mlc_call("mlc_apply", MLC_CALL_COUNTS, "A;ssslsA", keys, ns, nonce, op, ttl, versions, payloads);
}

static inline MlcCall *
mlc_call_keep(const char *key, uint32 keylen, const char *ns, int64 ms)
{
	return mlc_call("mlc_keep", "i", "b;sl", key, keylen, ns, ms);
}

static inline MlcCall *
mlc_call_set(const MlcArgs *key_and_indexes, const char *ns, const char *nonce,
			 MlcVersion version, int64 ttl, const char *value, uint32 valuelen)
{
	return mlc_call("mlc_set", MLC_CALL_COUNTS, "A;ssvlb", key_and_indexes, ns, nonce,
					version, ttl, value, valuelen);
}

static inline MlcCall *
mlc_call_unset(const char *key, uint32 keylen, const char *ns, const char *nonce,
			   MlcVersion version)
{
	return mlc_call("mlc_unset", MLC_CALL_COUNTS, "b;ssssvs", key, keylen, ns, nonce, "i",
					"0", version, "");
}

static inline MlcCall *
mlc_call_touch(const MlcArgs *key_and_index, const char *ns, const char *nonce,
			   MlcVersion version, int64 ttl)
{
	return mlc_call("mlc_touch", "i", "A;ssvl", key_and_index, ns, nonce, version, ttl);
}

static inline MlcCall *
mlc_call_enter(const char *index, uint32 indexlen, const char *key, uint32 keylen,
			   int64 ttl)
{
	return mlc_call("mlc_enter", "i", "b;bl", index, indexlen, key, keylen, ttl);
}

static inline MlcCall *
mlc_call_indexes(const char *ns, const char *what, const char *slots)
{
	return mlc_call("mlc_indexes", "i", "sss", ns, what, slots);
}

static inline MlcCall *
mlc_call_unlinked(const char *ns, const char *keys)
{
	return mlc_call("mlc_unlinked", "+", "ss", ns, keys);
}

static inline MlcCall *
mlc_call_purged(const char *ns, const char *template)
{
	return mlc_call("mlc_purged", "+", "ss", ns, template);
}

/* ---- walks ---- */

/* What one step says.  An array that its function does not give is empty. */
typedef struct MlcStepAnswer
{
	int64		removed;
	const MlcReply *keys;		/* that may be on another node in part */
	int64		slots_done;
	const MlcReply *slots_missing;
} MlcStepAnswer;

/* Moves the cursor.  False if reply is NULL or no such answer. */
static inline bool
mlc_call_read_step(const MlcReply *reply, MlcCursor *cursor, MlcStepAnswer *step)
{
	static const MlcReply none = {.type = MLC_REPLY_ARRAY};
	size_t		n = reply ? reply->nelements : 0;

	if (reply == NULL || !mlc_call_fits(reply, n > 3 ? "[siSiS" : n > 2 ? "[siS" : "[si"))
		return false;
	step->removed = mlc_cursor_advance(cursor, reply)->integer;
	step->keys = n > 2 ? reply->elements[2] : &none;
	step->slots_done = n > 3 ? reply->elements[3]->integer : 0;
	step->slots_missing = n > 3 ? reply->elements[4] : &none;
	return true;
}

static inline MlcCall *
mlc_call_untag(const char *index, const char *ns, const MlcCursor *cursor, const char *count,
			   const char *version)
{
	return mlc_call("mlc_untag", "[si", "s;ssss", index, ns, mlc_cursor_text(cursor), count, version);
}

static inline MlcCall *
mlc_call_untag_slots(const char *ns, const char *what, const char *version,
					 const char *count, int skip, const MlcCursor *cursor, const char *slots)
{
	return mlc_call("mlc_untag_slots", "[siSiS", "ssssdss", ns, what, version, count, skip,
					mlc_cursor_text(cursor), slots);
}

static inline MlcCall *
mlc_call_purge(const char *ns, const MlcCursor *cursor, const char *count, const char *glob,
			   const char *version)
{
	return mlc_call("mlc_purge", "[si", "sssss", ns, mlc_cursor_text(cursor), count, glob, version);
}

static inline MlcCall *
mlc_call_tidy(const char *ns, const MlcCursor *cursor, const char *count)
{
	return mlc_call("mlc_tidy", "[si", "sssd", ns, mlc_cursor_text(cursor), count, true);
}

static inline MlcCall *
mlc_call_missed(const char *ns)
{
	return mlc_call("mlc_missed", "S", "s", ns);
}

/* In its answer, each key is followed by the owner of a mark. */
static inline MlcCall *
mlc_call_sweep(const char *ns, const MlcCursor *cursor, const char *count)
{
	return mlc_call("mlc_sweep", "[siS", "sss", ns, mlc_cursor_text(cursor), count);
}

static inline MlcCall *
mlc_call_forget_template(const char *ns, const char *signature)
{
	return mlc_call("mlc_forget_template", "+", "ss", ns, signature);
}

/* As the timeline of "pending": a purge is owed too, which no commit would bring again. */
#define MLC_REPEAT_LOST_KEYS 0

static inline MlcCall *
mlc_call_repeat_from(const char *ns)
{
	return mlc_call("mlc_repeat_from", "s", "s", ns);
}

static inline MlcCall *
mlc_call_set_repeat_from(const char *ns, const char *nonce, MlcVersion pending)
{
	return mlc_call("mlc_set_repeat_from", "+", "ssv", ns, nonce, pending);
}

#endif							/* MLC_REDIS_CALLS_DELIVER_H */
