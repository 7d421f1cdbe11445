"""Write-back in one database: its own order rejects nothing, and busy rows get their turn."""
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

from application import attach, merge, merge_in_redis, open_transaction, waiters, writers
from world import Session, Site, refusal, same, until

# Children come first, by their keys and by their rules.
SCHEMA = """
CREATE TABLE shelf (id int PRIMARY KEY, n int DEFAULT 0 CHECK (n >= 0), slug text UNIQUE);
CREATE TABLE book (id int PRIMARY KEY REFERENCES shelf, n int DEFAULT 0);
CREATE TABLE annex (id int PRIMARY KEY REFERENCES book, n int DEFAULT 0);
CREATE TABLE node (id int PRIMARY KEY, parent int REFERENCES node);
INSERT INTO shelf SELECT generate_series(0, 99), 1;
INSERT INTO book SELECT id, n FROM shelf;
INSERT INTO annex TABLE book;
""" + attach("annex", n="sum") + attach("book", n="sum") + attach("shelf", n="sum", slug="last")
db = Site("ams", SCHEMA + attach("node", parent="last"), named=False)
FAMILY = "shelf", "book", "annex"


def family(key: int) -> str:
    return "".join(merge(f"{table}:{key}", n=1) for table in FAMILY)


def arrives(query: str, expected: object) -> None:
    until(query, lambda: db(query) == expected or db("SELECT count(*) FROM mlcache.rejected"))
    same(db.rows("SELECT key, error FROM mlcache.rejected"), [])


def rounds(count: int) -> None:
    for _ in range(count):
        db("SELECT mlcache.flush('node')")


def test_parents_in_the_queue() -> None:
    db("".join(map(family, range(300, 400))))
    arrives("SELECT sum(n) FROM annex WHERE id >= 300", 100)


def test_parents_in_redis_or_the_queue() -> None:
    for key in range(100, 108):
        for bit, table in enumerate(FAMILY):
            if key >> bit & 1:
                db(merge(f"{table}:{key}", n=1))
            else:
                merge_in_redis(db, f"{table}:{key}", "n", 1)
    arrives("SELECT sum(n) FROM annex WHERE id / 100 = 1", 8)


def test_a_parent_that_waits_for_a_lock() -> None:
    with open_transaction(db, "INSERT INTO shelf VALUES (200)") as other:
        db(family(200))
        rounds(3)
        other("ROLLBACK")
    arrives("SELECT n FROM annex WHERE id = 200", 1)


def test_all_that_needs_the_parent_waits_with_it() -> None:
    db("""CREATE TABLE label (id int PRIMARY KEY, shelf int NOT NULL REFERENCES shelf, n int);
        CREATE FUNCTION vet() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
            IF NEW.id NOT IN (SELECT id FROM shelf) THEN RAISE 'no shelf'; END IF;
            RETURN NEW; END $$;
        CREATE TRIGGER vet BEFORE INSERT ON label FOR EACH ROW EXECUTE FUNCTION vet();"""
       + attach("label", shelf="last", n="sum"))
    with open_transaction(db, "INSERT INTO shelf VALUES (203)") as other:
        db(merge("shelf:203", n=1) + merge("label:1", shelf=203) + merge("label:1", n=1)
           + merge("label:203", shelf=1, n=1))
        rounds(3)
        other("ROLLBACK")
    arrives("SELECT sum(n) FROM label", 2)


def test_refused_changes_rest_until_an_older_one_ends() -> None:
    def tries_after_a_pause() -> int:
        """The flusher would try delayed changes once in a second."""
        end = db("SELECT now() + '1.1 s'")
        until("the pause", lambda: db("SELECT now() > %s", end), 0.2)
        rounds(2)
        return int(db("SELECT last_value FROM tries"))

    db("""CREATE SEQUENCE tries; CREATE TABLE visit (id int PRIMARY KEY REFERENCES shelf, n int,
        try bigint DEFAULT nextval('tries'));""" + attach("visit", n="sum"))
    with open_transaction(db, "SELECT FROM shelf WHERE id = 9 FOR UPDATE"):
        with open_transaction(db, "INSERT INTO shelf VALUES (204)") as other:
            db(merge("shelf:9", n=1) + merge("shelf:204", n=1) + merge("visit:204", n=1))
            until("the tries to end", lambda: tries_after_a_pause() == tries_after_a_pause())
            other("ROLLBACK")
        arrives("SELECT n FROM visit", 1)


def test_a_batch_that_failed_is_forgotten_with_its_change() -> None:
    """The first try is refused, and the second fails.  After an attach, a first one follows."""
    db("""CREATE TABLE jam (id int PRIMARY KEY, n int); CREATE SEQUENCE first_try;
        CREATE FUNCTION jam() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
            IF (SELECT NOT is_called OR last_value = txid_current() FROM first_try) THEN
                PERFORM setval('first_try', txid_current());
                RAISE check_violation;
            END IF;
            RAISE query_canceled; END $$;
        CREATE TRIGGER jam BEFORE INSERT ON jam FOR EACH ROW EXECUTE FUNCTION jam();"""
       + attach("jam", n="sum"))
    rounds(2)
    db(merge("jam:1", n=1))
    until("the finding", lambda: db.finding("batch fails"))
    db("DROP TRIGGER jam ON jam; CREATE TABLE spare (LIKE jam INCLUDING ALL);" + attach("spare"))
    arrives("SELECT n FROM jam", 1)
    rounds(2)
    same(db.finding("batch fails"), None)


def test_flush_brings_the_parents_of_its_own_transaction() -> None:
    same(db(family(201) + "SELECT mlcache.flush('annex'); SELECT n FROM annex WHERE id = 201"), 1)


def test_a_full_queue_is_not_overtaken() -> None:
    with open_transaction(db, "INSERT INTO shelf VALUES (202)") as other:
        db(merge("shelf:202", n=1))
        db("SET LOCAL mlcache.merge_queue_limit = 1;" + merge("book:202", n=1))
        other("ROLLBACK")
    arrives("SELECT n FROM book WHERE id = 202", 1)


def test_an_orphan_costs_only_itself_and_keeps_its_writer() -> None:
    db(merge("node:99", parent=None) + merge("node:50", parent=1000)
       + "".join(merge(f"node:{key}", parent=key + 1) for key in range(98, 50, -1)))
    merge_in_redis(db, "book:1000", "n", 1)
    db("SELECT mlcache.flush('book')")
    same(db.rows("SELECT key, writer FROM mlcache.rejected ORDER BY 1"),
         [("book:1000", "redis"), ("node:50", "queue")])
    same(db.rows("SELECT refused FROM mlcache.stat_writers"), [(1,), (1,)])
    db("DELETE FROM mlcache.rejected")


def test_unique_values_are_handed_on_and_swapped() -> None:
    db("UPDATE shelf SET slug = id WHERE id < 80")
    db("".join(merge(f"shelf:{key}", slug="spare") + merge(f"shelf:{key + 1}", slug=str(key))
               + merge(f"shelf:{key}", slug=str(key + 1)) for key in range(0, 80, 2)))
    arrives("SELECT count(*) FROM shelf WHERE slug = (id # 1)::text", 80)


def test_a_row_for_which_writers_queue() -> None:
    for hold, key in [("UPDATE shelf SET slug = slug WHERE id = 1", "shelf:1"),
                      ("SELECT FROM shelf WHERE id = 2 FOR UPDATE", "shelf:2")]:
        with writers([db] * 4, lambda: hold + "; SELECT pg_sleep(0.1)"):
            until("the queue", lambda: waiters(db) > 1)
            db(merge(key, n=1))
            merge_in_redis(db, key, "n", 1)
            arrives(f"SELECT n FROM shelf WHERE 'shelf:' || id = '{key}'", 3)


def test_a_trigger_that_needs_such_a_row() -> None:
    db("""CREATE FUNCTION tally() RETURNS trigger LANGUAGE plpgsql AS
            'BEGIN UPDATE shelf SET n = n + 1 WHERE id = 3; RETURN NULL; END';
        CREATE TRIGGER tally AFTER UPDATE ON book FOR EACH ROW EXECUTE FUNCTION tally()""")
    with writers([db] * 4, lambda: "SELECT FROM shelf WHERE id = 3 FOR UPDATE;"
                 "SELECT pg_sleep(0.2)"):
        until("the queue", lambda: waiters(db) > 1)
        for total in 11, 21:
            db("".join(merge(f"book:{key}", n=1) for key in range(10)))
            arrives("SELECT n FROM shelf WHERE id = 3", total)
    db("DROP TRIGGER tally ON book")


def test_flush_gives_way_in_a_deadlock() -> None:
    with ThreadPoolExecutor(1) as pool, closing(Session(db.dsn)) as caller:
        with open_transaction(db, "SET LOCAL deadlock_timeout = '1 h';"
                              "UPDATE annex SET n = n + 1 WHERE id = 6") as other:
            flushed = pool.submit(
                caller, "SET deadlock_timeout = '1 h';" + merge("annex:5", n=1)
                + merge("annex:6", n=1) + "SELECT mlcache.flush('annex')")
            until("flush() to wait", lambda: waiters(db))
            other("UPDATE annex SET n = n + 1 WHERE id = 5")
        flushed.result()
    same(db.rows("SELECT n FROM annex WHERE id IN (5, 6)"), [(3,), (3,)])


def test_flush_leaves_the_session_as_it_was() -> None:
    db("CREATE SEQUENCE mine START 700; SELECT nextval('mine'); SET log_lock_waits = on")
    same(db.rows(merge("shelf:7", n=-9) + merge("shelf:99", slug="loses")
                 + "UPDATE shelf SET slug = 'wins' WHERE id = 99; SELECT mlcache.flush('shelf');"
                 "SELECT lastval(), current_setting('log_lock_waits')"
                 " FROM mlcache.rejected, mlcache.conflicts c WHERE c.lost = 'loses'"),
         [(700, "on")])
    same(refusal(db, "SELECT mlcache.retry(id) FROM mlcache.rejected"), "23514")
    db("DELETE FROM mlcache.rejected")


def test_a_partition_leaves_without_waiting_for_another() -> None:
    db("""CREATE TABLE day (id int PRIMARY KEY, n int) PARTITION BY LIST (id);
        CREATE TABLE monday PARTITION OF day FOR VALUES IN (1);
        CREATE TABLE tuesday PARTITION OF day FOR VALUES IN (2);
        INSERT INTO day VALUES (1, 0), (2, 0);""" + attach("day", n="sum"))
    with open_transaction(db, "SELECT FROM tuesday FOR UPDATE"):
        db(merge("day:1", n=1) + merge("day:2", n=1) + "ALTER TABLE day DETACH PARTITION monday")
    arrives("SELECT monday.n + tuesday.n FROM monday, tuesday", 2)
