/*-------------------------------------------------------------------------
 *
 * base/findinglist.h
 *	  Every finding of health().
 *
 * A row has the code, name, feature, severity, kind of alert, lifetime and meaning; base/finding.h
 * explains them.  health() lists the findings of one severity in this order.  Programs rely on the
 * names.  Feature and meaning are for the manual: after a change, run
 * "python3 test/docs/findings.py --write".
 *
 * The includer defines MLC_FINDING(), so there is no include guard.
 *
 *-------------------------------------------------------------------------
 */
/* A linter reads this file by itself. */
#ifndef MLC_FINDING
#define MLC_FINDING(code, name, feature, severity, alert, lifetime, meaning)
#endif

/* What health() and the monitor look for. */
MLC_FINDING(RELAY, "relay down", RELAY, CRITICAL, ALERT, 0,
			"No changes reach Redis. Check that you have enough [workers and "
			"slots](operations.md#worker-processes-and-slots).")
MLC_FINDING(SERVER_DOWN, "server down", REDIS, CRITICAL, QUOTING, 0,
			"The relay cannot use a Redis. See [the states](views.md#states-of-a-redis-server).")
MLC_FINDING(UPSTREAM, "primary not followed", MANAGED, CRITICAL, QUOTING, 0,
			"Changes behind a foreign table [may not delete their keys](sidecar.md#when-something-changes).")
MLC_FINDING(GIVEN_UP, "server given up", REDIS, CRITICAL, ALERT, 0,
			"The relay cannot use a Redis. See [the states](views.md#states-of-a-redis-server).")
MLC_FINDING(SLOT, "slot near its limit", RELAY, CRITICAL, ALERT, 0,
			"The slot holds 80 % of [the WAL that it may keep](limits.md#wal-for-a-server-that-is-away), or "
			"has already lost WAL.")
MLC_FINDING(POLICY, "unsafe eviction policy", REDIS, CRITICAL, ALERT, 0,
			"Redis has an [`allkeys-*` policy](../run/redis.md#eviction), so strong commits fail or degrade.")
MLC_FINDING(SEEDS_GONE, "url leads nowhere", REDIS, CRITICAL, ALERT, 0,
			"No node in the url leads to the Redis Cluster any more, so the relay would not find it after a "
			"restart.")
MLC_FINDING(VIOLATIONS, "violations", AUDITS, CRITICAL, ALERT, 0,
			"An [audit](../audit.md) has found wrong cached values within the last hour, and their table has "
			"not been repaired since. The alert looks only at the last minute, repaired or not.")
MLC_FINDING(NOT_UNIQUE, "rule not unique", RULES, CRITICAL, NO_ALERT, 0,
			"A rule has lost the unique index that it needs.")
MLC_FINDING(NO_SLOT, "waiting for the slot", RELAY, WARNING, ALERT, 0,
			"The relay cannot create its slot until some long-running transactions end.")
MLC_FINDING(LAG, "lag", RELAY, WARNING, ALERT, 0,
			"Changes have waited for longer than `mlcache.alert_lag`.")
MLC_FINDING(OVERDUE, "deletion overdue", RULES, WARNING, ALERT, 0,
			"A [repeated deletion](your-cache.md#the-late-set) is more than 2 s late. A lower "
			"`mlcache.alert_lag` counts instead, and 0 turns this off.")
MLC_FINDING(RETAINED, "retained WAL", RELAY, WARNING, ALERT, 0,
			"The slot holds more WAL than `mlcache.alert_retained`.")
MLC_FINDING(MEMORY, "Redis memory", REDIS, WARNING, ALERT, 0,
			"Redis uses more of its `maxmemory` than `mlcache.alert_memory`.")
MLC_FINDING(SLOT_OPEN, "hash slot open", REDIS, WARNING, ALERT, 10,
			"A Redis Cluster gives no hits [until its resharding ends or is fixed](redis.md#resharding-and-outages-in-a-cluster).")
MLC_FINDING(SEEDS_FEW, "url out of date", REDIS, WARNING, ALERT, 0,
			"Only one node in the url still leads to the Redis Cluster. Update the url.")
MLC_FINDING(CLOCK, "clock jumped", REDIS, WARNING, ALERT, 0,
			"The clock of a Redis has jumped by more than `mlcache.alert_clock`.")
MLC_FINDING(HIT_RATIO, "hit ratio", RULES, WARNING, ALERT, 0,
			"In a database without a server, the hit ratio is below `mlcache.alert_hit_ratio`. `health()` "
			"also reports that for single rules, which raise no alert. With a server, SQL may see only the "
			"misses of clients, so there is no such finding.")
MLC_FINDING(LOCKS, "locks lost", REDIS, WARNING, ALERT, 0,
			"Redis has [lost locks](locks.md#lost-locks) that sessions still hold.")
MLC_FINDING(PREPARED, "prepared transaction stops hits", RESULT_CACHE, WARNING, ALERT, 0,
			"A prepared transaction blocks all hits in the result cache, or has blocked some for a minute. "
			"Commit it or roll it back.")
MLC_FINDING(LOSS, "result cache does not pay", RESULT_CACHE, WARNING, ALERT, 0,
			"Within one minute, the result cache has cost 600 ms more than it saved.")
MLC_FINDING(UNUSED, "result cache cannot work", RESULT_CACHE, WARNING, NO_ALERT, 0,
			"A setting prevents it. The column `subject` names the setting.")
MLC_FINDING(TRIGGER_OFF, "capture trigger off", RULES, WARNING, NO_ALERT, 0,
			"The rule's trigger does not fire, so every change purges the rule's entries. Run "
			"`mlcache.repair_rules()`.")
MLC_FINDING(IDENTITY, "key not in WAL", RULES, WARNING, NO_ALERT, 0,
			"The replica identity lacks a column of the key, so changes purge the rule's entries. Run "
			"`mlcache.repair_rules()`.")
MLC_FINDING(NO_RULE, "trigger without rule", RULES, WARNING, NO_ALERT, 0,
			"A table has the capture trigger but no rule, as after a restore of that table alone. Attach it "
			"again, or drop the trigger.")
MLC_FINDING(NO_TABLE, "rule without table", RULES, WARNING, NO_ALERT, 0,
			"The rule's table no longer exists. Run `mlcache.repair_rules()`.")
MLC_FINDING(NOT_BOUND, "rule not bound", RULES, WARNING, NO_ALERT, 0,
			"The loader or filter cannot run. First recreate any object that it needs. Run "
			"`mlcache.repair_rules()`.")
MLC_FINDING(RULE_DRIFT, "rule drifted", RULES, WARNING, NO_ALERT, 0,
			"[A migration](migrations.md#rules-after-a-migration) has renamed something that the rule uses, and "
			"its text now means something else. Deploy the rule again.")
MLC_FINDING(DOCUMENT, "document not cached", DOCUMENTS, WARNING, NO_ALERT, 0,
			"mlcache can no longer analyze a document's query, as when a function's body has become invalid, "
			"or a migration has [left it to the monitor](migrations.md#what-is-left-to-the-monitor). Each "
			"read runs the query.")
MLC_FINDING(DRIFT, "document drifted", DOCUMENTS, WARNING, NO_ALERT, 0,
			"An object in a [document's query](migrations.md#documents-after-a-migration) was renamed. Reads "
			"use the renamed object, and stay up to date.")
MLC_FINDING(BROKEN, "document broken", DOCUMENTS, WARNING, NO_ALERT, 0,
			"An object in a document's query was dropped, or a new type does not fit. Reads fail with "
			"SQLSTATE `55000`.")
MLC_FINDING(DROPPED, "query dropped", RULES, WARNING, NO_ALERT, 0,
			"[A migration](migrations.md#what-ddl-does) has dropped the view of a query with the action "
			"`delete`.")
MLC_FINDING(LEFT_BEHIND, "rule lost in a migration", RULES, WARNING, NO_ALERT, 0,
			"DDL has dropped a rule that is still needed, or another table has its table's name now. "
			"[Attach it again](your-cache.md#rules-that-delete-nothing).")
MLC_FINDING(UNMATCHED, "rule matches nothing", RULES, WARNING, NO_ALERT, 0,
			"No key matches a rule with the action `delete`, and its keys seem to have [another spelling or "
			"Redis database](your-cache.md#rules-that-delete-nothing).")
MLC_FINDING(OTHER_PREFIX, "rule matches nothing", RULES, INFO, NO_ALERT, 0,
			"Keys would match with another prefix. They may be something else, such as counters.")
MLC_FINDING(UNCONFIRMED, "rule not confirmed", RULES, WARNING, NO_ALERT, 0,
			"The keys that a rule matches [may not be its own](your-cache.md#unconfirmed-rules).")
MLC_FINDING(BARRED, "server not trusted", REDIS, WARNING, NO_ALERT, 0,
			"mlcache does not use a server, because [its owner](roles.md#servers) may not read all that would "
			"be cached there.")
MLC_FINDING(NO_SERVER, "rule without its server", RULES, CRITICAL, NO_ALERT, 0,
			"A server that a rule names was dropped, so its successor gets none of the rule's changes. [Give "
			"the rule other servers](redis.md#the-servers-of-a-rule). Or a rule has the action `delete`, and "
			"there is no server at all.")
MLC_FINDING(NOT_STRONG, "strong rule under a subscription", MANAGED, WARNING, NO_ALERT, 0,
			"A rule on a subscribed table [cannot be strong](managed.md#what-cannot-be-had).")
MLC_FINDING(PAUSED, "server paused", REDIS, WARNING, NO_ALERT, 0,
			"Somebody has called `pause()` or `disable()`.")
MLC_FINDING(DISABLED, "caching disabled", RELAY, WARNING, NO_ALERT, 0,
			"Somebody has called `pause()` or `disable()`.")
MLC_FINDING(FRAGMENTATION, "Redis fragmentation", REDIS, WARNING, NO_ALERT, 0,
			"The Redis process takes 1.5 times the memory of its data, and the excess is over 64 MB.")
MLC_FINDING(L1, "L1 too small", OTHER_CACHES, WARNING, NO_ALERT, 0,
			"Entries are evicted from shared memory within a minute. Raise `mlcache.l1_size`.")
MLC_FINDING(CATCH_UP, "server catching up", REDIS, INFO, NO_ALERT, 0,
			"The relay is sending a Redis the changes that it has missed. You need not act.")
MLC_FINDING(EVICTS_ALL, "any key may be evicted", REDIS, INFO, NO_ALERT, 0,
			"Redis has an `allkeys` policy, and all rules have the action `delete`. That costs at most a "
			"purge, unless you use locks.")

/* What any process reports through shm/trouble.h. */
MLC_FINDING(COPY_OF_SITE, "copy of a site", SITES, WARNING, ALERT, 4,
			"This database was restored from a site. It neither sends nor applies changes until it "
			"[joins](sites.md#a-site-joins).")
MLC_FINDING(THIS_SITE_GIVEN_UP, "this site was given up", SITES, CRITICAL, ALERT, 4,
			"What is written here reaches no other site until this one joins again.")
MLC_FINDING(SITE_GIVEN_UP, "site was given up", SITES, CRITICAL, ALERT, 4,
			"Another site gets no changes until it [joins](sites.md#a-site-joins) again.")
MLC_FINDING(SITES_DIFFER, "sites differ", SITES, CRITICAL, ALERT, 4,
			"A site has rejected a row that others have applied, a change could not be sent, or an audit has "
			"found rows that [differ](sites.md#when-sites-differ).")
MLC_FINDING(SITE_BEHIND, "site is behind", SITES, WARNING, ALERT, 4,
			"Another site has left a batch unconfirmed for 10 s.")
MLC_FINDING(SITE_BATCHES_MISSING, "batches of a site are missing", SITES, CRITICAL, ALERT, 4,
			"There is a gap in the batches that have arrived.")
MLC_FINDING(SITE_COLUMN_MISSING, "column is missing at this site", SITES, WARNING, ALERT, 4,
			"Another site sends a column that this one lacks.")
MLC_FINDING(KEYS_NOT_AUDITED, "keys not audited", AUDITS, WARNING, ALERT, 60,
			"In the last minute an [audit](audit.md#what-is-compared) could not compare some entries, since "
			"their loader fails.")
MLC_FINDING(NAMESPACE_SHARED, "namespace used by two servers", REDIS, CRITICAL, ALERT, 60,
			"Two foreign servers point to the same Redis. Give each [its own "
			"namespace](redis.md#two-servers-in-one-redis).")
MLC_FINDING(REDIS_TAKEN, "Redis used by another database", REDIS, CRITICAL, ALERT, 60,
			"Another database owns that cache. Usually this one is [a copy](../run/redis.md#sharing-a-redis) "
			"of it.")
MLC_FINDING(OLD_REDIS_NOT_CLEARED, "old Redis not cleared", REDIS, WARNING, QUOTING, 60,
			"A Redis that is no longer used still has entries, which may be stale.")
MLC_FINDING(OTHER_CLUSTER, "node of another cluster", REDIS, WARNING, ALERT, 30,
			"An address in the url, or of a master, [leads to another Redis Cluster](redis.md#which-cluster-is-yours).")
MLC_FINDING(CLUSTER_RIGHTS, "cluster rights missing", REDIS, WARNING, NO_ALERT, 10,
			"A master refuses commands that [spare the cluster purges](redis.md#resharding-and-outages-in-a-cluster).")
MLC_FINDING(ARMING_RAN_OUT, "arming ran out", REDIS, WARNING, ALERT, 10,
			"A Redis master has stopped serving hits after its [`arming_timeout`](redis.md#options), because "
			"the relay's second connection to it fails.")
MLC_FINDING(STREAM_SHORT, "stream shorter than asked", REDIS, INFO, NO_ALERT, 5,
			"The stream of events has reached [its share of `maxmemory`](events.md#memory), and keeps fewer "
			"events than the option `stream` says.")
MLC_FINDING(SLOW_WAY_BACK, "slow way back", DOCUMENTS, WARNING, ALERT, 300,
			"The [query that finds a changed row's documents](documents.md#ways-back) timed out or failed, so "
			"all documents of that template were invalidated.")
MLC_FINDING(WAY_BACK_FAILED, "way back failed", DOCUMENTS, WARNING, CONFIDENTIAL, 300,
			"The [query that finds a changed row's documents](documents.md#ways-back) timed out or failed, so "
			"all documents of that template were invalidated.")
MLC_FINDING(TABLE_NOT_FOLLOWED, "table not followed", MANAGED, CRITICAL, ALERT, 0,
			"Changes behind a foreign table [may not delete their keys](sidecar.md#when-something-changes).")
MLC_FINDING(TOO_MANY_PRIMARIES, "too many primaries", MANAGED, CRITICAL, ALERT, 0,
			"Changes behind a foreign table [may not delete their keys](sidecar.md#when-something-changes).")
MLC_FINDING(HTTP_CACHE_DOWN, "HTTP cache down", OTHER_CACHES, CRITICAL, QUOTING, 0,
			"Two purge requests in a row have failed.")
MLC_FINDING(HTTP_CACHE_LAGS, "HTTP cache lags", OTHER_CACHES, WARNING, ALERT, 0,
			"Changes have waited for longer than `mlcache.alert_lag`.")
MLC_FINDING(HTTP_CACHE_TAKEN, "HTTP cache of another database", OTHER_CACHES, CRITICAL, ALERT, 0,
			"Another database owns that cache. Usually this one is [a copy](../run/redis.md#sharing-a-redis) "
			"of it.")
MLC_FINDING(REDIS_WITHOUT_RELAY, "Redis serves without a relay", REDIS, CRITICAL, QUOTING, 10,
			"A Redis gets no invalidations, and mlcache could not stop it from serving hits. They may be "
			"stale.")
MLC_FINDING(NO_SLOT_FOR_RELAY, "no slot for the relay", RELAY, CRITICAL, ALERT, 0,
			"No changes reach Redis. Check that you have enough [workers and "
			"slots](operations.md#worker-processes-and-slots).")
MLC_FINDING(NO_WORKER_FOR_RELAY, "no worker for the relay", RELAY, CRITICAL, ALERT, 0,
			"No changes reach Redis. Check that you have enough [workers and "
			"slots](operations.md#worker-processes-and-slots).")
MLC_FINDING(NO_WORKER_FOR_FLUSHER, "no worker for the flusher", WRITE_BACK, CRITICAL, ALERT, 3,
			"Write-back changes stay queued, and do not reach their tables.")
MLC_FINDING(NO_WORKER_FOR_READER, "no worker for the reader", MANAGED, CRITICAL, ALERT, 3,
			"Changes behind a foreign table [may not delete their keys](sidecar.md#when-something-changes).")
MLC_FINDING(NO_WORKER_FOR_REFILLER, "no worker for the refiller", RELAY, WARNING, ALERT, 5,
			"Raise `max_worker_processes`.")
MLC_FINDING(NO_WORKER_FOR_TRACKER, "no worker for the tracker", RELAY, WARNING, ALERT, 5,
			"Raise `max_worker_processes`.")
MLC_FINDING(TOO_FEW_WORKERS, "too few workers", RELAY, WARNING, ALERT, 0,
			"Raise `max_worker_processes`.")
MLC_FINDING(SUBSCRIPTION_STOPPED, "subscription stopped", MANAGED, CRITICAL, ALERT, 30,
			"This [logical subscriber](../managed.md) is missing changes from its primary.")
MLC_FINDING(SUBSCRIPTION_LAGS, "subscription lags", MANAGED, WARNING, ALERT, 30,
			"Changes have waited for longer than `mlcache.alert_lag`.")
MLC_FINDING(PUBLISHER_NOT_REACHED, "publisher not reached", MANAGED, WARNING, ALERT, 30,
			"This subscriber cannot reach its primary, so reads with `max_age` or `min_version` fail.")
MLC_FINDING(TABLE_NOT_REPLICATED, "table not replicated", MANAGED, CRITICAL, ALERT, 30,
			"This [logical subscriber](../managed.md) is missing changes from its primary.")
MLC_FINDING(TABLE_NOT_PUBLISHED, "table not published", MANAGED, WARNING, ALERT, 30,
			"A cached table of this subscriber has the name of one on the primary, but no subscription writes "
			"it. Tables that exist only on the subscriber are not reported. Nor are unlogged tables and "
			"`django_migrations`, unless they have a rule. Publish it and refresh the subscription, or stop "
			"caching it. For the result cache, drop it or pass it in `except_tables`.")
MLC_FINDING(TABLE_PUBLISHED_IN_PART, "table published in part", MANAGED, WARNING, ALERT, 30,
			"Only the result cache has this table of a subscriber, and its publication leaves out some kind "
			"of change, as for an archive. This takes the place of `table not replicated`. Publish all four "
			"kinds and copy the table again, or pass it in `except_tables`.")
MLC_FINDING(COPIED_UNDER_RLS, "table copied under row security", MANAGED, WARNING, ALERT, 30,
			"The primary's policies could hide rows from the subscription's role during the copy, or when the "
			"tracker first saw the copied table. Give the role `BYPASSRLS`, and copy the table again.")
MLC_FINDING(NO_HOLDS, "no holds for near caches", OTHER_CACHES, WARNING, ALERT, 10,
			"Near caches cannot keep strong keys. The worker that permits it lacks a Redis privilege, a "
			"connection or a process.")
MLC_FINDING(NEAR_CACHE_DEAF, "near cache is deaf", OTHER_CACHES, WARNING, ALERT, 60,
			"A [near cache](near-caches.md) did not acknowledge an invalidation, so a strong commit had to "
			"wait until its copies expired.")
MLC_FINDING(ROWS_NOT_REPLICATED, "rows not replicated", RULES, WARNING, CONFIDENTIAL, 0,
			"Rows of a `replicate` rule [could not be loaded](rules.md#replicated-rows-after-a-purge).")
MLC_FINDING(RESULT_MISMATCH, "result mismatch", RESULT_CACHE, CRITICAL, ALERT, 0,
			"[`mlcache.result_verify`](result-cache.md#verify-it) has found a wrong entry in the result "
			"cache. The log has its statement.")
MLC_FINDING(CONNECTIONS_FAIL, "connections fail", REDIS, CRITICAL, QUOTING, 30,
			"Redis refuses new connections, as after a password change or at `maxclients`.")
MLC_FINDING(QUARANTINE_FAILED, "quarantine failed", RULES, CRITICAL, CONFIDENTIAL, 30,
			"Commits under [strong rules](rules.md#strong-rules) could not invalidate their keys, so they "
			"failed or degraded.")
MLC_FINDING(VALUE_NOT_CACHED, "value not cached", RULES, WARNING, CONFIDENTIAL, 3600,
			"A value was left out, usually because it is [too large](limits.md#values).")
MLC_FINDING(BUFFER_FULL, "buffer full", WRITE_BACK, WARNING, ALERT, 15,
			"A Redis' buffer for [write-back](write-back.md#through-redis) was at least 80 % full in the last "
			"15 seconds.")
MLC_FINDING(WRITE_BACK_REFUSED, "write-back refused", WRITE_BACK, WARNING, ALERT, 15,
			"Redis accepts no changes, because its `allkeys-*` eviction policy could evict them.")
MLC_FINDING(BUFFER_NOT_FLUSHED, "buffer not flushed", WRITE_BACK, CRITICAL, QUOTING, 15,
			"A Redis that may hold write-back changes has been unreachable for five seconds.")
MLC_FINDING(CHANGES_LOST, "changes lost", WRITE_BACK, CRITICAL, ALERT, 3600,
			"Redis has lost write-back changes. The finding says how many, and stays for an hour.")
MLC_FINDING(CHANGES_MAY_BE_LOST, "changes may be lost", WRITE_BACK, WARNING, ALERT, 600,
			"A Redis that takes write-back changes was restarted or replaced in the last ten minutes.")
MLC_FINDING(BUFFER_LEFT_BEHIND, "buffer left behind", WRITE_BACK, WARNING, ALERT, 3600,
			"mlcache stopped using a Redis before it could collect the write-back changes there.")
MLC_FINDING(FLUSHER_STALLED, "flusher stalled", WRITE_BACK, CRITICAL, ALERT, 0,
			"Write-back changes stay queued, and do not reach their tables.")
MLC_FINDING(BATCH_FAILS, "batch fails", WRITE_BACK, CRITICAL, CONFIDENTIAL, 60,
			"Write-back changes stay queued, and do not reach their tables.")
MLC_FINDING(MERGE_QUEUE_FULL, "merge queue is full", WRITE_BACK, WARNING, ALERT, 10,
			"Too many changes are waiting.")
MLC_FINDING(CHANGES_WAIT, "changes wait", WRITE_BACK, WARNING, ALERT, 0,
			"Changes have waited for longer than `mlcache.alert_lag`.")
MLC_FINDING(CHANGES_REJECTED, "changes rejected", WRITE_BACK, WARNING, ALERT, 0,
			"A table has refused some changes.")
MLC_FINDING(MANY_CONFLICTS, "many conflicts", WRITE_BACK, WARNING, NO_ALERT, 0,
			"`mlcache.conflicts` has 10,000 rows or more.")
MLC_FINDING(SITES_NOT_COMPARED, "sites not compared", SITES, WARNING, ALERT, 4,
			"A table was shared or altered, and [its audit](sites.md#the-audit-after-a-migration) could not "
			"compare it with another site.")
MLC_FINDING(NO_WORKER_FOR_SITE_AUDIT, "no worker for the audit of sites", RELAY, WARNING, ALERT, 60,
			"Raise `max_worker_processes`.")
MLC_FINDING(SITE_LOCK_WAIT, "changes of sites wait for a lock", SITES, WARNING, ALERT, 0,
			"For 10 s, a local transaction has held a lock that an incoming batch needs.")
MLC_FINDING(SITE_BATCH_UNFIT, "batch of a site does not fit", SITES, CRITICAL, ALERT, 5,
			"A [migration](sites.md#migrations) has not run at every site, or a table has a different key "
			"here.")
MLC_FINDING(SHARED_ROWS_REWRITTEN, "migration rewrites shared rows", SITES, WARNING, ALERT, 3600,
			"In the last hour, a transaction has altered a shared table and rewritten old values of this one. "
			"[Run such an `UPDATE` at one site only](sites.md#change-the-data-once).")
MLC_FINDING(CHANGE_NOT_SENT, "change was not sent", SITES, CRITICAL, ALERT, 3600,
			"A change did not go to the other sites. DDL has made the key of its row invalid, or its table "
			"was detached first.")
MLC_FINDING(LINK_TO_SITE_DOWN, "link to a site is down", SITES, WARNING, ALERT, 4,
			"For 5 s, the subscription to another site has been disabled, disconnected, or in its initial "
			"copy.")
MLC_FINDING(TABLE_NO_LONGER_SHARED, "table no longer shared", SITES, WARNING, ALERT, 600,
			"Another site sends changes of a table that this one does not share any more.")
MLC_FINDING(STANDBY_IGNORED, "standby not waited for", RULES, WARNING, ALERT, 60,
			"Within the last minute, a standby has fallen [too far behind](guarantees.md#the-action-delete) "
			"for the action `delete`.")
MLC_FINDING(DELETED_EARLY, "deleted early", RULES, WARNING, ALERT, 60,
			"Deletions [could not wait](guarantees.md#the-action-delete) for a standby or an older "
			"transaction.")

#undef MLC_FINDING
