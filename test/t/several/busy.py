"""Two sites beside busy rows, long transactions, autovacuum and missing privileges."""
import random
import time
from functools import partial
from itertools import count

from application import (SLOW_TO_VACUUM, VACUUM_PID, attach, like_two_posts, merge, no_audit,
                         open_transaction, spare_in_deadlocks, start_autovacuum, writers)
from world import Site, agreed, apart, connect, same, settle, until

BOTH = ams, fra = [Site(name, SLOW_TO_VACUUM + attach("post", n="sum")) for name in ("ams", "fra")]
connect(BOTH)
spare_in_deadlocks(BOTH)
ASLEEP = """SELECT query FROM pg_stat_activity
    WHERE wait_event_type = 'Extension' AND backend_type = 'client backend' AND state = 'active'"""


def share(table: str, more: str = "", after: str = "") -> None:
    for site in BOTH:
        site(f"CREATE TABLE {table} (id int PRIMARY KEY, n int DEFAULT 0{more}); {after};"
             + attach(table, n="sum") + no_audit(table))


def in_one_batch(*transactions: str) -> None:
    with open_transaction(fra, "SELECT mlcache.site_lock()"):
        for transaction in transactions:
            fra(transaction)


def test_hot_rows_beside_autovacuum_and_a_long_transaction() -> None:
    vacuum = start_autovacuum(ams)
    with open_transaction(ams, "UPDATE post SET note = 'long' WHERE id = 999"), \
            writers([ams] * 8, like_two_posts) as likes:
        until("the writers", lambda: len(likes) > 20)
        for note in "abc":
            fra("UPDATE post SET note = %s WHERE id <= 40", note)
            until("the batch", lambda: ams("SELECT note = %s FROM post WHERE id = 1", note))
    same(agreed(BOTH, "SELECT sum(n) FROM post"), [(2 * len(likes),)])
    same(ams(VACUUM_PID), vacuum)


def test_a_batch_that_waits_holds_no_other_row() -> None:
    def next_attempt() -> None:
        now = ams("SELECT now()")
        until("an attempt", lambda: ams(
            "SELECT count(*) FROM pg_locks WHERE locktype = 'transactionid' AND waitstart > %s",
            now))

    with open_transaction(ams, "SELECT FROM post WHERE id = 52 FOR UPDATE"):
        fra("UPDATE post SET n = 1 WHERE id IN (51, 52)")
        next_attempt()
        next_attempt()
        locker = ams("SELECT xmax FROM post WHERE id = 51")
        next_attempt()
        same(ams("SELECT xmax FROM post WHERE id = 51"), locker)
    same(agreed(BOTH, "SELECT n FROM post WHERE id = 52"), [(1,)])


def test_writers_that_only_lock_the_row() -> None:
    for mode in "UPDATE", "SHARE":
        with writers([ams] * 4, lambda: f"SELECT FROM post WHERE id = 60 FOR {mode};"
                     "SELECT pg_sleep(0.1 + random() / 10)") as done:
            until("the writers", lambda: done)
            fra("UPDATE post SET note = %s WHERE id = 60", mode)
            until("the batch", lambda: ams("SELECT note = %s FROM post WHERE id = 60", mode))


def test_an_import_is_written_before_the_rows_of_other_transactions_are_locked() -> None:
    share("event", after="CREATE SEQUENCE tries")
    share("line", after="INSERT INTO line SELECT generate_series(1, 200)")
    ams("ALTER TABLE event ADD CHECK (id <> 999 OR nextval('tries') > 0),"
        " ADD CHECK (id <> 1000 OR pg_advisory_xact_lock_shared(1)::text = '')")
    with open_transaction(ams, "SELECT pg_advisory_xact_lock(1)"):
        in_one_batch("UPDATE post SET n = n + 1, note = 'before' WHERE id = 80",
                     "DO $$ BEGIN FOR i IN 1..1000 LOOP BEGIN INSERT INTO event VALUES (i);"
                     " EXCEPTION WHEN unique_violation THEN END; END LOOP; END $$",
                     "UPDATE post SET n = n + 1, note = 'after' WHERE id = 80",
                     "UPDATE line SET n = 1")
        until("the import to be written", lambda: ams("SELECT is_called FROM tries"))
        same(ams.rows("SELECT xmax::text, n FROM post WHERE id = 80"), [("0", 0)])
        same(ams.rows("SELECT DISTINCT xmax::text FROM line"), [("0",)])
        ams("UPDATE post SET n = n + 10 WHERE id = 80")
    same(agreed(BOTH, "SELECT n, note::text, (SELECT count(*) FROM event) FROM post WHERE id = 80"),
         [(12, "after", 1000)])


def test_a_backfill_takes_the_rows_last_that_this_site_keeps_writing() -> None:
    share("stock", ", m int", "INSERT INTO stock SELECT generate_series(1, 700)")
    ams("CREATE SEQUENCE fills; ALTER TABLE stock ADD CHECK (id <> 699 OR nextval('fills') > 0)"
        " NOT VALID, ADD CHECK (id <> 700 OR pg_advisory_xact_lock_shared(1)::text = '') NOT VALID")
    for _ in range(2):
        ams("UPDATE stock SET n = n + 1 WHERE id = 300")
    settle(BOTH)
    locker = ams("SELECT xmax::text FROM stock WHERE id = 300")
    with open_transaction(ams, "SELECT pg_advisory_xact_lock(1)"):
        fra("UPDATE stock SET n = n + 10, m = 1")
        until("the backfill to be written", lambda: ams("SELECT is_called FROM fills"))
        same(ams("SELECT xmax::text FROM stock WHERE id = 300"), locker)
        ams("UPDATE stock SET n = n + 100 WHERE id = 300")
    same(agreed(BOTH, "SELECT n, m, count(*) FROM stock GROUP BY 1, 2 ORDER BY 1"),
         [(10, 1, 699), (112, 1, 1)])


def test_after_a_deadlock_a_backfill_takes_busy_rows_with_the_others() -> None:
    def backfill_after(fills: int) -> None:
        until("the backfill", lambda: ams("SELECT last_value > %s FROM fills", fills))

    def second_attempt_has_a_busy_row() -> bool:
        for _ in range(2):
            ams("UPDATE stock SET n = n + 1 WHERE id IN (300, 301)")
        settle(BOTH)
        with open_transaction(ams, "UPDATE stock SET n = n + 1 WHERE id = 300") as writer:
            fills = ams("SELECT last_value FROM fills")
            # The first 50 changes count as small, and a vacuum can put any row first.
            fra("UPDATE stock SET m = m + 1 WHERE id <= 100;"
                "UPDATE stock SET m = m + 1 WHERE id > 100")
            backfill_after(fills)
            writer("UPDATE stock SET n = n + 1 WHERE id = 400; SELECT pg_advisory_lock(1)")
            fills, locker = ams.rows("SELECT last_value, stock.xmax::text FROM fills, stock"
                                     " WHERE id = 301")[0]
            writer("COMMIT; BEGIN")
            backfill_after(fills)
            return bool(ams("SELECT xmax::text FROM stock WHERE id = 301") != locker)

    until("such an attempt", second_attempt_has_a_busy_row)
    agreed(BOTH, "SELECT sum(n), sum(m) FROM stock")


def test_duplicates_of_an_import_are_refused_before_other_rows_are_locked() -> None:
    share("part", ", sku text", "CREATE UNIQUE INDEX ON part (lower(sku));"
          "INSERT INTO part VALUES (0, 0, 'free')")
    ams("""CREATE TABLE refusals (n int);
        CREATE FUNCTION count_refusals() RETURNS trigger LANGUAGE plpgsql AS
            'BEGIN INSERT INTO public.refusals SELECT count(*) FROM mlcache.rejected;
             RETURN NEW; END';
        CREATE TRIGGER counts BEFORE UPDATE ON part FOR EACH ROW EXECUTE FUNCTION count_refusals();
        ALTER TABLE part ENABLE REPLICA TRIGGER counts;
        CREATE UNIQUE INDEX only_here ON part ((id > 0)) WHERE id > 598""")
    in_one_batch("INSERT INTO part SELECT i, 0, i FROM generate_series(1, 600) i",
                 "UPDATE part SET n = 1 WHERE id = 0")
    settle(BOTH)
    same(ams.rows("TABLE refusals"), [(1,)])
    ams("DROP INDEX only_here")
    ams("SELECT mlcache.retry(id) FROM mlcache.rejected")
    same(agreed(BOTH, "SELECT count(*) FROM part"), [(601,)])


def test_an_import_takes_a_unique_value_that_a_small_transaction_has_freed() -> None:
    for first, frees, sku in ((1000, "UPDATE part SET sku = NULL WHERE id = 0", "FREE"),
                              (2000, "DELETE FROM part WHERE id = 1", "1")):
        in_one_batch(frees, f"INSERT INTO part SELECT {first} + i, 0, CASE i WHEN 600"
                     f" THEN '{sku}' END FROM generate_series(1, 600) i")
        same(agreed(BOTH, f"SELECT id FROM part WHERE sku = '{sku}'"), [(first + 600,)])


def test_unique_values_move_between_busy_rows_and_the_others() -> None:
    share("seat", ", place int UNIQUE",
          "INSERT INTO seat SELECT i, 0, i FROM generate_series(1, 600) i")
    for moves in ("UPDATE seat SET place = -place WHERE id IN (300, 400);"
                  "UPDATE seat SET place = 700 + place WHERE place < 0",
                  "DELETE FROM seat WHERE id = 301; UPDATE seat SET place = 301 WHERE id = 401",
                  "UPDATE seat SET id = 1000 WHERE id = 302"):
        for _ in range(2):
            ams("UPDATE seat SET n = n + 1 WHERE id BETWEEN 300 AND 302")
        settle(BOTH)
        fra("UPDATE seat SET n = n + 1 WHERE id <= 100; UPDATE seat SET n = n + 1 WHERE id > 100;"
            + moves)
        agreed(BOTH, "TABLE seat ORDER BY id")
    same(ams.rows("SELECT id, place FROM seat WHERE id <> place ORDER BY id"),
         [(300, 400), (400, 300), (401, 301), (1000, 302)])


def test_both_sites_backfill_columns_whose_merges_they_restate() -> None:
    names = "abcdefghij"
    for site in BOTH:
        site(f"CREATE TABLE sheet (id int PRIMARY KEY, {' jsonb, '.join(names)} jsonb);"
             "INSERT INTO sheet SELECT generate_series(1, 600);"
             + attach("sheet", **dict.fromkeys(names, "union")))
    with apart(BOTH):
        for site in BOTH:
            site("UPDATE sheet SET " + ", ".join(f"{name} = '[\"{site.name}\"]'" for name in names))
    same(agreed(BOTH, "SELECT DISTINCT a, j FROM sheet"), [(["ams", "fra"],) * 2])


def test_a_pause_spares_inserts_and_the_writers_of_other_rows() -> None:
    def bystander() -> str:
        time.sleep(0.01)
        key = next(keys)
        return (f"INSERT INTO pair VALUES ({key}); INSERT INTO child VALUES ({key}) " if key % 2
                else "UPDATE pair SET n = n + 1 WHERE id = 0") + " -- bystander"

    def has_arrived(total: int) -> bool:
        asleep.update(query.endswith("bystander") for query, in ams.rows(ASLEEP))
        return bool(ams("SELECT m = %s FROM pair WHERE id = 1", total))

    def rival() -> str:
        return like_two_posts().replace("post", "pair")

    keys = count(100)
    asleep: set[bool] = set()
    share("pair", ", m int", "INSERT INTO pair SELECT generate_series(0, 40);"
          "CREATE TABLE child (id int REFERENCES pair)")
    with writers([ams] * 6, rival) as done, writers([ams] * 2, bystander):
        until("the writers", lambda: len(done) > 10)
        for total in count():
            fra("UPDATE pair SET m = %s WHERE id BETWEEN 1 AND 40", total)
            until("the batch", partial(has_arrived, total))
            if asleep:
                break
    same(asleep, {False})


def test_upserts_in_another_order() -> None:
    def two_upserts() -> str:
        return "; SELECT pg_sleep(0.03);".join(
            f"INSERT INTO pair VALUES ({key}) ON CONFLICT (id) DO UPDATE SET n = pair.n + 1"
            for key in sorted(random.sample(range(1, 41), 2), reverse=True))

    def is_paused_by_a_batch() -> bool:
        if ams.has(*fra.sealed()):
            fra("UPDATE pair SET m = m + 1 WHERE id BETWEEN 1 AND 40")
        return bool(ams.rows(ASLEEP))

    with writers([ams] * 6, two_upserts) as done:
        until("the writers", lambda: len(done) > 10)
        until("a pause of the upserts", is_paused_by_a_batch)
        fra("UPDATE pair SET m = -1 WHERE id = 1")
        until("the batch", lambda: ams("SELECT m = -1 FROM pair WHERE id = 1"))


def test_a_backlog_does_not_wait_for_the_next_interval() -> None:
    share("bulky", ", note text")
    ams("ALTER TABLE bulky ADD CHECK (id > 1 OR pg_sleep(0.6)::text = '')")
    ams.server.configure("mlcache.flush_interval", "1h")
    for key in 1, 2:
        fra("INSERT INTO bulky SELECT %s, 0, string_agg(md5(i::text), '')"
            " FROM generate_series(1, 40000) i", key)
        last = fra.sealed()
    until("the batches", lambda: ams.has(*last) or ams(
        "SELECT true FROM mlcache.site_batch WHERE origin = %s AND number = %s", *last))
    ams("SELECT mlcache.flush('bulky')")
    until("the second batch", lambda: ams.has(*last))
    ams.server.configure("mlcache.flush_interval", "100ms")


def test_an_owner_without_privileges() -> None:
    share("owned", after="CREATE ROLE keeper; ALTER TABLE owned OWNER TO keeper;"
          "INSERT INTO owned VALUES (1), (2)")
    ams("REVOKE USAGE ON SCHEMA public FROM PUBLIC")
    fra("REVOKE ALL ON owned FROM keeper")
    ams("UPDATE owned SET n = 5; DELETE FROM owned WHERE id = 2; INSERT INTO owned VALUES (3, 3)")
    fra("INSERT INTO owned VALUES (4, 4), (1, 0) ON CONFLICT (id) DO UPDATE SET n = owned.n + 1")
    settle(BOTH)
    for site in BOTH:
        site("GRANT USAGE ON SCHEMA public TO PUBLIC; GRANT ALL ON owned TO keeper")
        site("SELECT mlcache.retry(id) FROM mlcache.rejected")
    same(agreed(BOTH, "TABLE owned ORDER BY id"), [(1, 6), (3, 3), (4, 4)])


def test_merges_that_a_session_writes_itself_add_up() -> None:
    share("word")
    with apart(BOTH):
        ams("SET LOCAL mlcache.merge_queue_limit = 0;" + merge("word:1", n=1))
        fra(merge("word:1", n=100))
        fra.sealed()
    same(agreed(BOTH, "SELECT n FROM word"), [(101,)])


def test_unique_values_move_across_many_parts() -> None:
    share("item", ", sku int UNIQUE, body text",
          "INSERT INTO item SELECT 100 + i, 0, i FROM generate_series(1, 24) i")
    ams("DELETE FROM item;"
        "INSERT INTO item SELECT i, 0, i, repeat('a', 1050000) FROM generate_series(1, 24) i")
    same(agreed(BOTH, "SELECT count(*) FROM item WHERE sku = id"), [(24,)])
    ams("UPDATE item SET sku = NULL;"
        "UPDATE item SET sku = id % 24 + 1, n = n + 1, body = repeat('b', 1050000)")
    same(agreed(BOTH, "SELECT sum(n) FROM item WHERE sku = id % 24 + 1"), [(24,)])


def test_what_was_sent_is_not_read_again() -> None:
    def pages_read() -> int:
        """Makes one more batch, and waits until the flusher has reported that."""
        nonlocal sent
        ams("UPDATE word SET n = n + 1")
        sent += 1
        return int(until("the statistics", lambda: ams(
            "SELECT pg_stat_get_blocks_fetched(relid) FROM pg_stat_all_tables"
            " WHERE relname = 'site_outbox' AND n_tup_del >= %s", sent)))

    def pages_in_a_turn() -> float:
        before, began = pages_read(), time.monotonic()
        return (pages_read() - before) / (10 * max(1, time.monotonic() - began))

    share("wide", ", body text", "ALTER TABLE mlcache.site_outbox SET (autovacuum_enabled = off)")
    with open_transaction(ams, "UPDATE post SET n = 7 WHERE id = 70"):
        ams("INSERT INTO wide SELECT i, 0, repeat('x', 1800) FROM generate_series(1, 4000) i;"
            "DELETE FROM wide")
        ams.sealed()
        sent = until("the statistics", lambda: ams(
            "SELECT n_tup_del FROM pg_stat_all_tables"
            " WHERE relname = 'site_outbox' AND n_tup_del >= 8000"))
        until("turns that skip the outbox's 1,000 pages", lambda: pages_in_a_turn() < 200)
    same(agreed(BOTH, "SELECT n FROM post WHERE id = 70"), [(7,)])
    with open_transaction(ams, "SELECT mlcache.site_lock()"):
        ams("UPDATE post SET n = 8 WHERE id = 70")
        ams("VACUUM FULL mlcache.site_outbox")
    same(agreed(BOTH, "SELECT n FROM post WHERE id = 70"), [(8,)])


def test_a_quiet_site_is_not_given_up() -> None:
    def state_after(lag: str) -> str:
        """What becomes of a site that was silent for a day, if nothing may be held for it."""
        with open_transaction(ams, "SELECT mlcache.site_lock()") as session:
            state = session("""UPDATE mlcache.site_peer SET heard_at = now() - interval '1 day';
                UPDATE mlcache.site_batch SET sealed_at = now() - %s::interval WHERE part = 0;
                SELECT mlcache.site_give_up('1 h', 0);
                SELECT state FROM mlcache.sites WHERE NOT local""", lag)
            session("ROLLBACK")
        return str(state)

    with open_transaction(fra, "SELECT FROM word FOR UPDATE"):
        ams("UPDATE word SET n = 0")
        ams.sealed()
        same((state_after("1 min"), state_after("2 h")), ("member", "given up"))
