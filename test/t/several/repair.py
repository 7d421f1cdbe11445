"""Changes that a table refuses, swaps and migrations.  The second site sorts text otherwise."""
import json
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

from application import no_audit
from world import (Session, Site, agreed, apart, connect, refusal, same, settle, stop_at, until)

ALL = ams, fra, nyc = (
    Site("ams"),
    Site("fra", options="LOCALE_PROVIDER icu ICU_LOCALE 'en-US'"),
    Site("nyc", encoding="LATIN1"))
connect((ams, fra), (fra, nyc))


def attach(table, **rules):
    return (f"SELECT mlcache.attach('{table}', key => '{table}:{{id}}',"
            f" merge => '{json.dumps(dict(rules, insert=True))}');")


def share(table, more="", after="", **rules):
    for site in ALL:
        site(f"CREATE TABLE {table} (id int PRIMARY KEY, n int DEFAULT 0{more}) {after};"
             + attach(table, n="sum", **rules) + no_audit(table))


def write(site, statement):
    site(statement)
    settle(ALL)


def rows(table):
    return [row for row, in agreed(ALL, f"SELECT t::text FROM {table} t ORDER BY id")]


def rejected(site):
    return [key for key, in site.rows("SELECT key FROM mlcache.rejected ORDER BY 1")]


def retry(*sites):
    for site in sites:
        site("SELECT mlcache.retry(id) FROM mlcache.rejected ORDER BY id")
        same(rejected(site), [])


def delete_entry(site, key):
    """A second or two after DDL the flusher tries refused rows, and would list this one again."""
    until("the retries after DDL", lambda: not site.rows(
        "SELECT 1 FROM mlcache.site_definition WHERE to_retry"
        " UNION ALL SELECT 1 FROM mlcache.site_stamp WHERE number = 0"))
    site("DELETE FROM mlcache.rejected WHERE key = %s", key)


def waits(site, kind):
    until(f"a {kind} to wait", lambda: site(
        "SELECT count(*) FROM pg_stat_activity WHERE wait_event_type = 'Lock'"
        " AND backend_type = %s", kind))


def test_retry_writes_the_present_state():
    share("shelf", ", label varchar(3)", "; INSERT INTO shelf VALUES (1, 0, 'a'), (2, 0, 'b')")
    for site in ams, nyc:
        site("ALTER TABLE shelf ALTER label TYPE text")
    write(ams, "UPDATE shelf SET label = 'long', n = n + 1;"
          "INSERT INTO shelf VALUES (3, 0, 'gone')")
    write(nyc, "UPDATE shelf SET label = 'longer' WHERE id = 1; DELETE FROM shelf WHERE id = 3")
    same(rejected(fra), ["shelf:1", "shelf:2"])
    same(refusal(fra, "SELECT mlcache.retry(id) FROM mlcache.rejected"), "22001")

    write(ams, "UPDATE shelf SET n = n + 10")
    same(fra.rows("SELECT n FROM shelf"), [(11,), (11,)])
    with stop_at(fra, "site-turn"):
        fra("ALTER TABLE shelf ALTER label TYPE text")
        fra("UPDATE shelf SET n = n + 100, label = 'mine' WHERE id = 2;"
            "SELECT mlcache.retry(id) FROM mlcache.rejected ORDER BY id DESC")
    same(rows("shelf"), ["(1,11,longer)", "(2,111,mine)"])
    same(fra.rows("SELECT key, lost FROM mlcache.conflicts"), [("shelf:2", "long")])


def test_a_unique_clash_ends_with_its_cause():
    share("account", ", handle text UNIQUE, note text")
    with apart(ALL):
        ams("INSERT INTO account VALUES (1, 1, 'otter', 'kept')")
        nyc("INSERT INTO account VALUES (2, 2, 'otter', 'kept')")
    same((rejected(ams), rejected(nyc)), (["account:2"], ["account:1"]))
    write(nyc, "INSERT INTO account (id, n) VALUES (1, 5) ON CONFLICT (id) DO UPDATE SET n = 0")
    write(nyc, "UPDATE account SET handle = 'heron' WHERE id = 2")
    same(rejected(ams), [])
    retry(fra, nyc)
    same(rows("account"), ["(1,6,otter,kept)", "(2,2,heron,kept)"])


def test_refused_rows_that_hold_each_others_values():
    share("pair", ", place int UNIQUE, note text", "; INSERT INTO pair VALUES (1, 0, 1), (2, 0, 2)")
    fra("ALTER TABLE pair ADD CONSTRAINT silent CHECK (note IS NULL)")
    write(ams, "UPDATE pair SET place = -place; UPDATE pair SET place = 3 + place, note = 'x'")
    fra("ALTER TABLE pair DROP CONSTRAINT silent")
    retry(fra)
    same(rows("pair"), ["(1,0,2,x)", "(2,0,1,x)"])


def test_the_advice_for_refused_changes():
    for table in "kept", "deleted":
        share(table, ", note text", f"; INSERT INTO {table} VALUES (1)")
        fra(f"ALTER TABLE {table} ADD CONSTRAINT silent CHECK (note IS NULL)")
    write(ams, "UPDATE kept SET note = 'x'; UPDATE deleted SET note = 'x'")
    delete_entry(fra, "deleted:1")
    repair = fra.advice("sites differ", r"SELECT .*site_audit.*repair => true\);")
    again = fra.advice("sites differ", "SELECT .*retry.*")
    fra("ALTER TABLE kept DROP CONSTRAINT silent; ALTER TABLE deleted DROP CONSTRAINT silent")
    fra(again)
    ams(repair)
    same(rows("kept") + rows("deleted"), ["(1,0,x)"] * 2)
    fra.loses("sites differ")
    fra.loses("changes rejected")


def test_a_check_of_two_columns():
    share("stay", ", first int, last int, CHECK (first <= last)",
          "; INSERT INTO stay VALUES (1, 0, 1, 10)")
    assert ams("SELECT detail ~ 'several columns' FROM mlcache.check_setup()"
               " WHERE item LIKE '%stay' AND NOT ok")
    with apart(ALL):
        ams("UPDATE stay SET first = 8")
        nyc("UPDATE stay SET last = 3")
    same(rejected(ams), ["stay:1"])

    delete_entry(ams, "stay:1")
    until("the finding", lambda: "site_audit" in (ams.finding("sites differ") or ""))
    ams("UPDATE stay SET first = 2")
    until("the row", lambda: ams("SELECT last = 3 FROM stay"))
    same((rows("stay"), agreed(ALL, "TABLE mlcache.rejected")), (["(1,0,2,3)"], []))


def test_a_refused_delete_wins_over_a_later_update():
    share("held", after="; INSERT INTO held VALUES (1)")
    fra("CREATE FUNCTION veto() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END';"
        "CREATE TRIGGER veto BEFORE DELETE ON held FOR EACH ROW EXECUTE FUNCTION veto();"
        "ALTER TABLE held ENABLE ALWAYS TRIGGER veto")
    write(ams, "DELETE FROM held")
    write(fra, "UPDATE held SET n = n + 4")
    same(fra("SELECT lost FROM mlcache.conflicts WHERE key = 'held:1'"), "+4")
    fra("DROP TRIGGER veto ON held")
    retry(fra)
    same((rows("held"), rejected(ams)), ([], []))


def test_text_that_the_encoding_lacks_is_never_written():
    share("offer", ", label text", "; INSERT INTO offer VALUES (1)")
    with apart(ALL):
        ams("UPDATE offer SET label = '雪'; INSERT INTO offer VALUES (2, 0, '€')")
        ams.sealed()
        nyc("UPDATE offer SET label = 'later'")
    same(refusal(nyc, "SELECT mlcache.retry(id) FROM mlcache.rejected"), "22P05")
    same(refusal(nyc, "SELECT mlcache.undo(id) FROM mlcache.conflicts WHERE key = 'offer:1'"),
         "55000")
    write(ams, "UPDATE offer SET label = 'é' WHERE id = 2")
    same((rows("offer"), rejected(nyc)), (["(1,0,later)", "(2,0,é)"], []))


def test_deferrable_constraints_are_checked():
    share("ticket", ", seat int UNIQUE DEFERRABLE INITIALLY DEFERRED, span int4range,"
          " EXCLUDE USING gist (span WITH &&) WHERE (n = 0) DEFERRABLE")
    with apart(ALL):
        ams("INSERT INTO ticket VALUES (1, 0, 4, NULL), (3, 0, NULL, '[1,5)'), (5, 1, 5, '[1,9)')")
        nyc("INSERT INTO ticket VALUES (2, 0, 4, NULL), (4, 0, NULL, '[4,9)'), (6, 1, 6, '[1,9)')")
    same(ams.rows("SELECT key, sqlstate FROM mlcache.rejected ORDER BY 1"),
         [("ticket:2", "23505"), ("ticket:4", "23P01")])
    same(refusal(ams, "SELECT mlcache.retry(id) FROM mlcache.rejected"), "23505")
    write(nyc, "DELETE FROM ticket WHERE id IN (2, 4);"
          "UPDATE ticket SET seat = 11 - seat WHERE n = 1")
    retry(fra, nyc)
    same(agreed(ALL, "SELECT id, seat FROM ticket ORDER BY 1"), [(1, 4), (3, None), (5, 6), (6, 5)])


def test_sites_that_sort_differently():
    share("page", ", top text, tags text[], facts jsonb", "; INSERT INTO page VALUES (1), (2)",
          top="greatest", tags="union", facts="union")
    with apart(ALL):
        for site, word, key in [(ams, "Zebra", 1), (fra, "apple", 1),
                                (nyc, "apple", 2), (ams, "Zebra", 2)]:
            site("UPDATE page SET top = %s, tags = %s, facts = %s WHERE id = %s",
                 word, [word], json.dumps([word]), key)
    settle(ALL)
    same(len(rows("page")), 2)
    same(ams("SELECT count(*) FROM page WHERE tags @> '{Zebra,apple}'"), 2)


def test_a_swap_is_an_update():
    share("track", ", place int, code int UNIQUE",
          "; CREATE UNIQUE INDEX ON track (place) WHERE id < 9;"
          "INSERT INTO track VALUES (1, 0, 1), (2, 0, 2), (3, 0, 3), (9, 0, 1)")
    ams("ALTER TABLE track ADD CONSTRAINT alone EXCLUDE ((id % 6) WITH =) WHERE (code IS NOT NULL)")
    with closing(Session(ams.dsn)) as merger, closing(Session(ams.dsn)) as updater, \
            ThreadPoolExecutor(1) as pool:
        merger("""BEGIN; SELECT mlcache.merge('track:1', '{"n": 7}')""")
        with stop_at(ams, "site-applied") as reached:
            fra("UPDATE track SET place = -place; UPDATE track SET place = 3 + place WHERE id < 3;"
                "UPDATE track SET place = -place, code = id WHERE id >= 3")
            reached()
            updated = pool.submit(updater, "UPDATE track SET n = n + 1 WHERE id = 2 RETURNING n")
            waits(ams, "client backend")
        same(updated.result(), 1)
        merger("COMMIT")
    settle(ALL)
    same(rejected(ams), ["track:9"])
    ams("ALTER TABLE track DROP CONSTRAINT alone")
    retry(ams)
    same(rows("track"), ["(1,7,2,)", "(2,1,1,)", "(3,0,3,3)", "(9,0,1,9)"])
    same(refusal(ams, "UPDATE track SET place = 1 WHERE id = 1"), "23505")


def test_a_swap_outlasts_a_reload_of_its_index():
    share("stall", ", place int UNIQUE, span int4range, EXCLUDE USING gist (span WITH &&)",
          "; INSERT INTO stall VALUES (1, 0, 1, '[1,2)'), (2, 0, 2, '[2,3)')")
    # A change of the index's row in pg_class has the process read the index anew, as after ANALYZE.
    ams("""CREATE FUNCTION reload() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER AS $$ BEGIN
            UPDATE pg_class SET reltuples = reltuples WHERE relname ~ '^stall_';
            PERFORM 1 FROM stall; RETURN NEW; END $$;
        CREATE TRIGGER reload BEFORE UPDATE ON stall FOR EACH ROW EXECUTE FUNCTION reload();
        CREATE RULE tell AS ON UPDATE TO stall DO ALSO NOTIFY stall;
        ALTER TABLE stall ENABLE ALWAYS TRIGGER reload, ENABLE ALWAYS RULE tell""")
    fra("UPDATE stall SET place = NULL, span = NULL;"
        " UPDATE stall SET place = 3 - id, span = int4range(3 - id, 4 - id)")
    settle(ALL)
    same(ams.rows("SELECT id, place FROM stall ORDER BY 1"), [(1, 2), (2, 1)])
    same(refusal(ams, "INSERT INTO stall VALUES (3, 0, 1, NULL)"), "23505")
    same(refusal(ams, "INSERT INTO stall VALUES (3, 0, 3, '[1,2)')"), "23P01")


def test_a_swap_in_a_partition():
    for site in ALL:
        site("""CREATE TABLE berth (id int PRIMARY KEY, n int, place int) PARTITION BY RANGE (id);
            CREATE TABLE berth_low PARTITION OF berth FOR VALUES FROM (0) TO (9);
            CREATE TABLE berth_high PARTITION OF berth (UNIQUE (place)) DEFAULT;
            SELECT mlcache.attach('berth', 'berth:{id}',
                merge => '{"n": "sum", "insert": true}')""")
    fra("INSERT INTO berth VALUES (11, 0, 1), (12, 0, 2), (13, 0, 3)")
    settle(ALL)
    fra("UPDATE berth SET place = -place; UPDATE berth SET place = 14 - id WHERE id > 11;"
        "UPDATE berth SET place = 3 WHERE id = 11")
    same(rows("berth"), ["(11,0,3)", "(12,0,2)", "(13,0,1)"])
    for place in (1, 2, 3):
        same(refusal(ams, f"INSERT INTO berth VALUES (14, 0, {place})"), "23505")


def test_merges_that_a_delete_of_another_site_has_met():
    share("jar", ", tags text[], note text",
          "; INSERT INTO jar VALUES (1, 1, '{a}', 'kept'), (2, 2, NULL, NULL)", tags="union")
    with closing(Session(ams.dsn)) as merger:
        merger("""BEGIN; SELECT mlcache.merge('jar:' || id, '{"n": 7, "tags": ["b"]}') FROM jar""")
        ams("DELETE FROM jar WHERE id = 2")
        write(fra, "DELETE FROM jar WHERE id = 1")
        merger("COMMIT")
    same(rows("jar"), [])
    same(ams.rows("SELECT key, lost FROM mlcache.conflicts WHERE key ~ 'jar' ORDER BY column_name"),
         [("jar:1", "+7"), ("jar:1", "{b}")])
    ams("SELECT mlcache.undo(id) FROM mlcache.conflicts WHERE key = 'jar:1'")
    same(rows("jar"), ['(1,8,"{a,b}",kept)'])


def test_a_queued_last_has_the_time_of_its_call():
    share("title", ", word text", "; INSERT INTO title VALUES (1)", word="last")
    with apart(ALL), closing(Session(ams.dsn)) as merger:
        merger("""BEGIN; SELECT mlcache.merge('title:' || id, '{"word": "early"}')
            FROM generate_series(1, 2) id""")
        fra("INSERT INTO title (id, word) VALUES (1, 'late'), (2, 'late')"
            " ON CONFLICT (id) DO UPDATE SET word = 'late'")
        merger("COMMIT")
        ams.sealed()
    same(rows("title"), ["(1,0,late)", "(2,0,late)"])


def test_code_of_a_table_runs_as_its_owner_with_the_owners_settings():
    for site in ALL:
        site("""CREATE ROLE keeper; CREATE SCHEMA util AUTHORIZATION keeper;
            ALTER ROLE keeper SET search_path = util; ALTER ROLE keeper SET TimeZone = 'Asia/Tokyo';
            CREATE FUNCTION util.zone() RETURNS text RETURN current_setting('TimeZone');
            CREATE FUNCTION by_keeper() RETURNS boolean LANGUAGE plpgsql
                AS $$ BEGIN RETURN current_user = 'keeper' AND zone() = 'Asia/Tokyo'; END $$""")
    share("guarded", ", boss int REFERENCES guarded INITIALLY DEFERRED",
          "; ALTER TABLE guarded OWNER TO keeper; INSERT INTO guarded VALUES (1, 0, 1);"
          "SET CONSTRAINTS ALL IMMEDIATE")
    fra("ALTER TABLE guarded ADD CHECK (by_keeper()) NOT VALID, ADD CONSTRAINT low CHECK (n < 5)")
    write(ams, "UPDATE guarded SET n = 5")
    fra("ALTER TABLE guarded DROP CONSTRAINT low")
    retry(fra)
    with apart(ALL):
        ams("DELETE FROM guarded")
        nyc("UPDATE guarded SET n = n + 1")
    undo = "SELECT mlcache.undo(id) FROM mlcache.conflicts WHERE key = 'guarded:1'"
    fra("CREATE ROLE clerk IN ROLE mlcache_writer; GRANT SELECT, UPDATE ON guarded TO clerk")
    same(refusal(fra, "SET LOCAL ROLE clerk;" + undo), "42501")
    fra("GRANT INSERT ON guarded TO clerk; SET LOCAL ROLE clerk;" + undo)
    same(rows("guarded"), ["(1,6,1)"])


def test_a_migration_that_fills_a_counter():
    def add_counter(site, name):
        site(f"ALTER TABLE topic ADD {name} int NOT NULL DEFAULT 1; SELECT mlcache.detach('topic');"
             + attach("topic", **dict.fromkeys(counters + [name], "sum"))
             + f"UPDATE topic SET {name} = 3")

    share("topic", after="; INSERT INTO topic VALUES (1)")
    counters = ["n"]
    for site in ALL:
        add_counter(site, "heard")
        settle(ALL)
    counters.append("heard")
    with apart(ALL):
        for site in ams, nyc:
            add_counter(site, "unheard")
            site("UPDATE topic SET unheard = unheard + 10")
    fra("ALTER TABLE topic ADD unheard int NOT NULL DEFAULT 1")
    same(rows("topic"), ["(1,0,3,23)"])

    with apart(ALL):
        for site in ALL:
            site("CREATE TABLE tally (id int PRIMARY KEY, n int);" + attach("tally", n="sum")
                 + "INSERT INTO tally VALUES (1, 3) ON CONFLICT (id) DO UPDATE SET n = 3")
    same(rows("tally"), ["(1,3)"])


def test_a_write_is_sealed_before_its_commit_has_announced_the_rule():
    lock = "SELECT pg_advisory_{}(classid, objid) FROM mlcache.fault_lock('{}')"
    point = "commit-before-invalidations"
    share("early")
    for site in ALL:
        site("CREATE TABLE late (id int PRIMARY KEY, n int)")
    for site in fra, nyc:
        site(attach("late", n="sum"))
    settle(ALL)
    with ThreadPoolExecutor(1) as pool, closing(Session(ams.dsn)) as holder:
        holder(lock.format("lock", point))
        pool.submit(Session(ams.dsn), f"SET mlcache.fault_points = '{point}=wait';"
                    + attach("late", n="sum") + "INSERT INTO late VALUES (1, 3)")
        until("the commit", lambda: ams("SELECT count(*) FROM late"))
        write(ams, "INSERT INTO early VALUES (1)")
    same(rows("late"), ["(1,3)"])


def test_counting_goes_on_between_the_runs_of_a_migration():
    share("post", after="; INSERT INTO post VALUES (0), (1)")
    steps = ["SELECT mlcache.detach('post');", "", "UPDATE post SET {0} = id * 10;"]
    counters = ["n"]
    for order in (0, 1, 2), (0, 2, 1), (2, 0, 1):
        name = f"c{len(counters)}"
        counters.append(name)
        steps[1] = attach("post", **dict.fromkeys(counters, "sum"))
        for site in ALL:
            write(site, f"ALTER TABLE post ADD {name} int NOT NULL DEFAULT 0;"
                  + "".join(steps[step].replace("{0}", name) for step in order))
            write(site, f"UPDATE post SET {name} = {name} + 1 WHERE id < 2")
            if site is ams:
                write(nyc, f"INSERT INTO post (id) VALUES ({len(counters)})")
        until("the sums", lambda name=name: nyc(f"SELECT {name} = 3 FROM post WHERE id = 0"))
    same(rows("post"), ["(0,0,3,3,3)", "(1,0,13,13,13)", "(2,0,20,20,20)", "(3,0,0,30,30)",
                        "(4,0,0,0,40)"])


def test_a_migration_meets_the_upkeep_of_stamps():
    share("grown", after="; INSERT INTO grown VALUES (1)")
    write(ams, "ALTER TABLE grown ADD word text; UPDATE grown SET word = 'waited'")
    with closing(Session(fra.dsn)) as upkeep, ThreadPoolExecutor(1) as pool:
        upkeep("BEGIN; SELECT mlcache.site_lock(); UPDATE mlcache.site_stamp SET number = 0"
               " WHERE relation = 'grown'::regclass")
        seen = pool.submit(Session(fra.dsn), "ALTER TABLE grown ADD word text;"
                           "SELECT word FROM grown")
        waits(fra, "client backend")
        upkeep("COMMIT")
        same(seen.result(), "waited")
    nyc("ALTER TABLE grown ADD word text")


def test_a_column_that_would_round_refuses():
    widen = ("ALTER TABLE fine ALTER price TYPE numeric(10, 4), ALTER at TYPE timestamp(6),"
             " ALTER day TYPE timestamp, ALTER x TYPE float8")
    share("fine", ", price numeric(8, 2) DEFAULT 0, at timestamp(0), day date, x real",
          "; INSERT INTO fine SELECT generate_series(1, 5)", price="sum")
    for site in ams, nyc:
        site(widen)
    write(ams, "UPDATE fine SET price = price + 0.0049 WHERE id = 1;"
          "UPDATE fine SET at = '2020-01-01 00:00:01.4' WHERE id = 2;"
          "UPDATE fine SET day = '2020-01-01 12:00' WHERE id = 3;"
          "UPDATE fine SET x = 0.123456789012 WHERE id = 4;"
          "UPDATE fine SET price = 1.5, at = '2020-01-01', day = '2020-01-01', x = 0.5"
          " WHERE id = 5")
    same(rejected(fra), [f"fine:{key}" for key in (1, 2, 3, 4)])
    fra(widen)
    retry(fra)
    same(len(rows("fine")), 5)


def test_a_value_that_is_too_large_costs_only_itself():
    huge = "convert_to(repeat(repeat('x', 1000), 263000), 'UTF8')"
    for site in ALL:
        site("CREATE TABLE upload (id int PRIMARY KEY, n int, body bytea)")
    ams("ALTER TABLE upload ALTER body SET COMPRESSION lz4;"
        f"INSERT INTO upload VALUES (1, 0, {huge}), (2, 0, 'small')")
    for site in ALL:
        site(attach("upload", n="sum"))
    same(refusal(ams, "INSERT INTO upload SELECT 3, 0, body FROM upload WHERE id = 1"), "54000")
    write(ams, "SELECT mlcache.site_send('upload')")
    same((fra.rows("SELECT id FROM upload"), rejected(ams)), ([(2,)], ["upload:1"]))
    same(refusal(ams, "SELECT mlcache.retry(id) FROM mlcache.rejected"), "54000")
    ams("UPDATE upload SET body = NULL")
    retry(ams)
    same(rows("upload"), ["(1,0,)", "(2,0,)"])


def test_a_sum_that_cannot_be_computed_costs_only_its_row():
    share("typed", after="; INSERT INTO typed VALUES (1), (2)")
    ams("SELECT mlcache.detach('typed'); ALTER TABLE typed ALTER n TYPE text;" + attach("typed"))
    write(ams, "UPDATE typed SET n = 'many' WHERE id = 1")
    write(fra, "UPDATE typed SET n = n + 1 WHERE id = 1")
    ams("DELETE FROM typed WHERE id = 1")
    same((rows("typed"), rejected(ams), rejected(fra)), (["(2,0)"], [], []))


def test_a_queue_for_one_row_starves_no_batch():
    def hold():
        with closing(Session(ams.dsn)) as session:
            while busy:
                session("UPDATE hot SET n = n + 1 WHERE id = 2; SELECT pg_sleep(0.4)")

    share("hot", ", note text", "; INSERT INTO hot VALUES (1), (2)")
    busy = True
    with ThreadPoolExecutor(4) as pool:
        holders = [pool.submit(hold) for _ in range(4)]
        try:
            waits(ams, "client backend")
            fra("UPDATE hot SET note = 'through'")
            until("the batch", lambda: ams("SELECT note FROM hot WHERE id = 2"))
        finally:
            busy = False
    same([holder.exception() for holder in holders], [None] * 4)


def test_a_flusher_that_waits_long_gives_way_in_a_deadlock():
    def take_turn():
        """The row passes to a new holder, so the flusher waits longer next time."""
        holders.reverse()
        holders[0]("BEGIN; SET LOCAL deadlock_timeout = '1 h';"
                   "SELECT FROM line WHERE id = 2 FOR SHARE")
        holders[1]("COMMIT")

    def has_given_way():
        if ams("SELECT count(*) FROM pg_locks WHERE locktype = 'transactionid' AND NOT granted"
               " AND waitstart < clock_timestamp() - interval '0.2 s'"):
            holders[0]("SAVEPOINT s; LOCK line IN EXCLUSIVE MODE; ROLLBACK TO s")
            take_turn()
        elif ams("SELECT now() - xact_start > '1 s' FROM pg_stat_activity WHERE pid = %s",
                 holders[0].connection.get_backend_pid()):
            take_turn()
        return ams("SELECT deadlocks FROM pg_stat_database WHERE datname = current_database()")

    share("line", after="; INSERT INTO line VALUES (1), (2)")
    with closing(Session(ams.dsn)) as one, closing(Session(ams.dsn)) as other:
        holders = [one, other]
        take_turn()
        fra("UPDATE line SET n = 1")
        until("the deadlock", has_given_way)
    same(rows("line"), ["(1,1)", "(2,1)"])
