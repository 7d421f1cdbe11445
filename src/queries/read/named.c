/*-------------------------------------------------------------------------
 *
 * queries/read/named.c
 *	  Registers a load that the application has named, and whose fill it makes.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/fault.h"
#include "base/list.h"
#include "queries/read/named.h"
#include "queries/recording/follow/executor.h"
#include "read/read.h"
#include "session/link.h"
#include "shm/durable.h"
#include "shm/segment.h"
#include "utils/builtins.h"

#define HEX_LEN ((size_t) 2 * MLC_READ_KEY_LEN)

char *
mlc_named_parse_key(const char *key, uint8 *bytes)
{
	const size_t start = strlen(MLC_READ_PREFIX);
	const char *colon = strrchr(key, ':');

	if (strncmp(key, MLC_READ_PREFIX, start) != 0 || colon < key + start ||
		strlen(colon + 1) != HEX_LEN || strspn(colon + 1, "0123456789abcdef") != HEX_LEN)
		return NULL;
	(void) hex_decode(colon + 1, HEX_LEN, (char *) bytes);
	return pnstrdup(key + start, colon - key - start);
}

static bool
is_armed(Oid serverid)
{
	MlcRelayShared *relay = mlc_segment_my_relay();
	bool		armed = false;

	LWLockAcquire(mlc_shared->lock, LW_SHARED);
	for (int i = 0; relay && i < MLC_MAX_TARGETS; i++)
		armed |= relay->targets[i].serverid == serverid && relay->targets[i].state == MLC_TARGET_ARMED;
	LWLockRelease(mlc_shared->lock);
	return armed;
}

/*
 * Would our relay remove a key of this namespace?  The program of a database's copy
 * gets leases from the original's Redis, which that relay has not armed.
 */
static const MlcReason *
why_namespace(const char *ns)
{
	const MlcReason *why = mlc_reason(MLC_WHY_OTHER_NAMESPACE);

	foreach_ptr(MlcLink, link, mlc_link_all(0, NULL))
	{
		if (strcmp(link->ns, ns) != 0)
			continue;
		if (is_armed(link->serverid) || MLC_FAULT_SKIP("record-armed"))
			return NULL;
		why = mlc_reason(MLC_WHY_NOT_ARMED);
	}
	return why;
}

/* Puts the hits that the load has used into its registration. */
static const MlcReason *
why_used(MlcRegistration *registration, const char *ns, List *used, MlcVersion applied)
{
	uint8	   *inner = palloc((Size) list_length(used) * MLC_READ_KEY_LEN);

	registration->inner = inner;
	registration->applied = applied.lsn;
	foreach_ptr(char, key, used)
	{
		const char *inner_ns = mlc_named_parse_key(key, inner + (Size) registration->ninner++ * MLC_READ_KEY_LEN);

		if (inner_ns == NULL || strcmp(inner_ns, ns) != 0)
			return mlc_reason(MLC_WHY_FOREIGN_ENTRY);
	}
	if (used != NIL && applied.tli != mlc_read_end_of_wal().tli)
		return mlc_reason(MLC_WHY_OTHER_TIMELINE);
	return NULL;
}

const MlcReason *
mlc_named_register(const MlcNamedLoad *load, MlcRecording *recording, const MlcReason *why,
				   const char *ns, List *used, MlcVersion applied)
{
	MlcRegistration registration = {.page = load->page};

	if (load->label.text)
		registration.query = mlc_queries_number(&load->label);
	memcpy(registration.key, load->key, MLC_READ_KEY_LEN);
	why = why ? why : why_namespace(ns);
	why = why ? why : why_used(&registration, ns, used, applied);
	mlc_follow_flush_tags(recording);
	why = why ? why : mlc_recording_register(recording, &registration);
	if (load->label.text)
	{
		mlc_queries_count(&load->label, MLC_QUERY_MISSES);
		if (why)
			mlc_queries_not_cached(&load->label, why->message);
		else
			mlc_queries_count(&load->label, MLC_QUERY_FILLS);
	}
	return why;
}

/* A commit that nobody has flushed may yet be lost in a crash. */
char *
mlc_named_flushed_version(void)
{
	MlcVersion	hi = mlc_read_end_of_wal();
	char		text[MLC_VERSION_LEN + 1];

	hi.lsn = mlc_durable_flush(hi.lsn);
	mlc_version_print(hi, text);
	return pstrdup(text);
}
