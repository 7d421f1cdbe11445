/*-------------------------------------------------------------------------
 *
 * queries/read/stamped.c
 *	  query() and fetch() where there is no relay.
 *
 * A standby has none, and nor has a database without rules and servers.  There the stamps
 * of the result cache keep the results in L1 true (queries/resultcache/store/entry.c).
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "access/xlog.h"
#include "base/clock.h"
#include "base/compat.h"
#include "base/guc.h"
#include "miscadmin.h"
#include "queries/read/stamped.h"
#include "queries/recording/depend/role_tags.h"
#include "queries/resultcache/invalidate/config.h"
#include "queries/resultcache/invalidate/database_mode.h"
#include "queries/resultcache/invalidate/writes.h"
#include "queries/resultcache/results/checksum.h"
#include "queries/resultcache/results/statement.h"
#include "queries/resultcache/results/verify.h"
#include "queries/resultcache/store/entry.h"
#include "queries/resultcache/store/key.h"
#include "queries/resultcache/store/spatial_refs.h"
#include "read/lease.h"
#include "shm/segment.h"
#include "utils/builtins.h"

bool
mlc_stamped_begin(void)
{
	MlcRelayShared *relay = mlc_segment_my_relay();

	if (!RecoveryInProgress() && relay && relay->wanted)
		return false;
	mlc_entry_prepare();
	if (mlc_config_apply())
		return mlc_results_are_on();
	if (!mlc_config_watches_alone() || mlc_l1_size == 0)
		return false;
	if (mlc_mode_generation() == 0)
		mlc_mode_start(false);

	/* No plain statement is being loaded whose catalogs could be older. */
	mlc_entry_catalogs_tick = mlc_stamps_now();
	mlc_inval_catch_up();
	return true;
}

/*
 * A relay's invalidations do not reach stamped entries, so those from before a relay must not
 * be found once it has gone.  Its generation moves whenever a rule comes or goes.
 */
static MlcHash128
make_key(const uint8 *digest)
{
	MlcRelayShared *relay = mlc_segment_my_relay();
	MlcHash128	key;

	memcpy(&key, digest, sizeof(key));
	if (relay != NULL)
		key.low ^= pg_atomic_read_u32(&relay->generation);
	return key;
}

static MlcChecksum
checksum_of(const MlcResult *result)
{
	return mlc_checksum_of_json(VARDATA_ANY(result->read.value), VARSIZE_ANY_EXHDR(result->read.value));
}

/* Replaces the value of a hit by that of a run, and compares the two. */
static void
verify(MlcResult *result, const MlcWithheld *hit)
{
	MlcChecksum cached = checksum_of(result);
	bool		undetermined;

	mlc_result_run(result);
	mlc_key_settings_known = false;
	result->why = mlc_reason(MLC_WHY_VERIFIED);
	if (mlc_checksum_equal(cached, checksum_of(result)))
	{
		mlc_verify_same();
		return;
	}

	/* Under query(), the body of a function may call anything. */
	undetermined = hit->entry->open_ended || mlc_spatial_refs_is_old() ||
		mlc_query_is_undetermined(result->query, result->read.ttl > 0);
	mlc_verify_differs(hit, undetermined, mlc_text_of(mlc_query_name(result->query)->text, 0, 0));
}

/* An entry's value is its expiry in ms, and then the JSON.  Only a recorded one is exact. */
static bool
look(MlcResult *result, MlcHash128 key, bool is_recorded)
{
	uint32		generation = mlc_mode_generation();
	MlcEntry   *entry;

	result->looked = true;
	if (mlc_entry_find(&key, &entry) == MLC_ENTRY_GOOD && *(int64 *) mlc_entry_value(entry) > mlc_clock_coarse_ms())
	{
		char	   *json = mlc_entry_value(entry) + sizeof(int64);

		result->read.value = cstring_to_text_with_len(json, (int) (mlc_entry_end(entry) - json));
		result->read.source = MLC_FROM_L1;
		if (is_recorded && mlc_verify_chooses(0))
		{
			MlcWithheld hit = {entry, key, generation};

			verify(result, &hit);
		}
		return true;
	}
	if (mlc_result_look(result))
		return true;
	mlc_result_forgo(result, NULL); /* a relay may have come meanwhile */
	return false;
}

/* The same, but it waits for another session that runs the query. */
static bool
look_or_wait(MlcResult *result, MlcHash128 key, bool is_recorded)
{
	MlcLeaseWait wait = {0};

	while (!look(result, key, is_recorded))
	{
		mlc_lease_end(&result->read, 1);
		result->read.ticket.token = 0;
		if (mlc_lease_try(&result->read))
			return false;
		mlc_lease_await(&wait, &result->read, 1);
	}
	return true;
}

static void
store(MlcResult *result, MlcEntryLoad *load, int64 expiry)
{
	StringInfoData value;

	initStringInfo(&value);
	appendBinaryStringInfo(&value, (char *) &expiry, sizeof(expiry));
	appendBinaryStringInfo(&value, VARDATA_ANY(result->read.value), (int) VARSIZE_ANY_EXHDR(result->read.value));

	/* The key holds what the query's own names stand for. */
	load->open_ended = load->recording->runs_code;
	if ((result->why = mlc_entry_store(load, value.data, value.len)) == NULL)
		result->read.source = MLC_FROM_LOAD;
	else
		result->why = mlc_reason_copy(CurrentMemoryContext, result->why);
	if (expiry <= mlc_clock_coarse_ms())
		mlc_lease_end_in_vain(&result->read);
}

void
mlc_stamped_answer(MlcResult *result, const uint8 *digest, void (*run_unrecorded) (MlcResult *result))
{
	int64		expiry;
	MlcEntryLoad load;
	MlcHash128	key = make_key(digest);
	MlcTick		began;
	int64		began_ns;

	if (!result->dry_run && look_or_wait(result, key, run_unrecorded == NULL))
		return;
	expiry = result->read.ttl > 0 ? mlc_clock_coarse_ms() + result->read.ttl : PG_INT64_MAX;
	began = mlc_stamps_now();
	began_ns = mlc_clock_ns();
	if (run_unrecorded)
		run_unrecorded(result);
	mlc_key_settings_known = false;
	mlc_entry_begin(&load, key);
	load.tick = began;
	load.dry_run = result->dry_run;
	load.recording->relation_obstacle = mlc_config_query_obstacle;
	load.recording->has_ttl = result->read.ttl > 0;
	if (run_unrecorded)
	{
		mlc_recording_add(MLC_TAG_FETCHED(MyDatabaseId), MLC_COLUMNS_ALL);
		mlc_role_tags_any();
	}
	else
		mlc_result_run(result);
	load.saving = mlc_clock_ns() - began_ns;
	if (!run_unrecorded && !result->dry_run)
		mlc_queries_set_refused(mlc_query_name(result->query), load.recording->refusal != NULL);
	if (load.recording->refusal != NULL)
		result->why = mlc_reason_copy(CurrentMemoryContext, load.recording->refusal);
	else if (TransactionIdIsValid(GetTopTransactionIdIfAny()))
		result->why = mlc_reason(MLC_WHY_CALL_AFTER_WRITE);
	if (result->why == NULL)
		store(result, &load, expiry);
	mlc_key_settings_known = false; /* the caller's statement goes on */
	mlc_recording_end(load.recording);
}

void
mlc_stamped_invalidate(void)
{
	if (mlc_config_watches_alone())
	{
		(void) GetTopTransactionId();	/* or its commit would stamp nothing */
		mlc_writes_everything();
	}
	else if (mlc_mode_is_present())
	{
		/* Other sessions may still go by stamps. */
		(void) GetTopTransactionId();
		mlc_writes_tag(MLC_TAG_FETCHED(MyDatabaseId));
	}
}
