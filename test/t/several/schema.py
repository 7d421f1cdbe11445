"""Tables of all kinds, and DDL at one site after the other.  The second site has LATIN1."""
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

from world import Session, Site, agreed, apart, connect, refusal, run, same, settle, until

BOTH = ams, fra = Site("ams", "CREATE ROLE keeper"), Site(
    "fra", "CREATE ROLE keeper", encoding="LATIN1")
connect(BOTH)


def attach(table, rules='"n": "sum"'):
    merge = ", ".join(filter(None, [rules, '"insert": true']))
    return f"SELECT mlcache.attach('{table}', key => '{table}:{{id}}', merge => '{{{merge}}}');"


def share(table, more="", after="", group=BOTH):
    for site in group:
        site.script(f"CREATE TABLE {table} (id int PRIMARY KEY, n int DEFAULT 0{more}) {after};"
                    + attach(table))


def rows(table):
    return [row for row, in agreed(BOTH, f"SELECT t::text FROM {table} t ORDER BY 1")]


def test_types_names_and_settings():
    for site in BOTH:
        site.script('''CREATE SCHEMA "S x"; CREATE TYPE mood AS ENUM ('up');
            CREATE DOMAIN stock AS int NOT NULL DEFAULT 3;
            CREATE TABLE "S x"."T""y" (day date, "Who" text, n stock, spent interval, paid money,
                f float8, b bytea, m mood, p point, j json, at timestamptz, big text,
                twice int GENERATED ALWAYS AS (2 * n) STORED,
                serial int GENERATED ALWAYS AS IDENTITY, PRIMARY KEY ("Who", day));
            SELECT mlcache.attach('"S x"."T""y"', key => 'odd:{day}:{Who}',
                merge => '{"n": "sum", "spent": "sum", "paid": "sum",
                           "f": "sum", "insert": true}')''')
    table = '"S x"."T""y"'
    odd = ("SET LOCAL DateStyle = 'SQL, DMY'; SET LOCAL IntervalStyle = sql_standard;"
           "SET LOCAL extra_float_digits = -9;")
    ams(odd + f"""INSERT INTO {table} VALUES ('2026-02-01', repeat('é:''', 40), 1, '1 day', 2000,
        0.1, '\\x00ff', 'up', '(1,2)', '{{"a":  1}}', now(),
        (SELECT string_agg(md5(i::text), '') FROM generate_series(1, 3000) i))""")
    with apart(BOTH):
        for site in BOTH:
            site(odd + f"UPDATE {table} SET n = n + 1, spent = spent + '-1 mon +2 h',"
                 " paid = paid - 1500.25::money")
        fra(odd + f"UPDATE {table} SET f = f + 0.2")
    same(len(rows(table)), 1)
    same(fra.rows(f"SELECT twice, spent::text, paid::numeric::text FROM {table}"),
         [(6, "-2 mons +1 day 04:00:00", "-1000.50")])


def test_triggers_and_cascades_fire_once():
    share("parent")
    share("child", ", parent int REFERENCES parent ON DELETE CASCADE", """;
        CREATE FUNCTION tally() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
            UPDATE parent SET n = n + 1 WHERE id = NEW.parent;
            UPDATE child SET n = n + 5 WHERE id = NEW.id; RETURN NULL; END $$;
        CREATE TRIGGER a AFTER INSERT ON child FOR EACH ROW EXECUTE FUNCTION tally()""")
    ams("INSERT INTO parent VALUES (1), (2); INSERT INTO child VALUES (1, 0, 1), (2, 0, 2)")
    ams("BEGIN; SAVEPOINT s; DELETE FROM parent; ROLLBACK TO s; COMMIT")
    same(rows("parent"), ["(1,1)", "(2,1)"])
    fra("DELETE FROM parent WHERE id = 1")
    same(rows("child"), ["(2,5,2)"])


def test_partitions_and_truncate():
    share("part", after="PARTITION BY RANGE (id);"
          "CREATE TABLE low PARTITION OF part FOR VALUES FROM (0) TO (10)")
    for site in BOTH:
        site("CREATE TABLE high (n int, id int PRIMARY KEY);"
             "ALTER TABLE part ATTACH PARTITION high DEFAULT")
    ams("INSERT INTO part VALUES (1, 1), (2, 2), (11, 3)")
    settle(BOTH)
    fra("UPDATE part SET id = 12 WHERE id = 2; UPDATE high SET n = n + 1; TRUNCATE low")
    same(rows("part"), ["(11,4)", "(12,3)"])
    with apart(BOTH):
        fra("INSERT INTO part VALUES (5, 5)")
        ams("TRUNCATE part")
    same(rows("part"), ["(5,5)"])


def test_triggers_stay_on_and_changes_are_applied_as_the_owner():
    share("guarded", after="; ALTER TABLE guarded OWNER TO keeper")
    fra("ALTER TABLE guarded ADD CHECK (current_user = 'keeper')")
    ams("SET LOCAL ROLE keeper; ALTER TABLE guarded DISABLE TRIGGER USER")
    ams("INSERT INTO guarded VALUES (1, 1)")
    same(rows("guarded"), ["(1,1)"])


def test_a_large_transaction_that_swaps_unique_values():
    share("large", ", rank int UNIQUE")
    ams("INSERT INTO large SELECT i, 0, i FROM generate_series(1, 5200) i")
    same(until("the rows", lambda: fra("SELECT count(*) FROM large")), 5200)
    fra("UPDATE large SET n = 1; UPDATE large SET rank = -rank WHERE id IN (1, 5200);"
        "UPDATE large SET rank = 5201 + rank WHERE rank < 0")
    assert "(1,1,5200)" in rows("large")


def test_a_column_is_added_site_by_site():
    def add_columns(site):
        site("ALTER TABLE grown ADD word text, ADD likes int NOT NULL DEFAULT 10;"
             "SELECT mlcache.detach('grown');" + attach("grown", '"n": "sum", "likes": "sum"')
             + "UPDATE grown SET likes = likes + 1")
        site("UPDATE grown SET n = n + 1")

    share("grown")
    ams("INSERT INTO grown VALUES (1)")
    settle(BOTH)
    add_columns(ams)
    ams("INSERT INTO grown VALUES (2, 0, 'new', 50); UPDATE grown SET word = 'set' WHERE id = 1")
    fra("INSERT INTO grown VALUES (3)")
    same(agreed(BOTH, "SELECT id, n FROM grown ORDER BY 1"), [(1, 1), (2, 0), (3, 0)])
    until("the finding", lambda: fra.finding("column is missing at this site"))
    add_columns(fra)
    until("the kept values", lambda: fra("SELECT count(word) = 2 FROM grown"))
    same(rows("grown"), ["(1,2,set,12)", "(2,1,new,51)", "(3,1,,11)"])


def test_renames_and_drops_site_by_site():
    share("before", ", a text, gone text")
    rename = ("ALTER TABLE before RENAME TO after; ALTER TABLE after RENAME n TO m;"
              "ALTER TABLE after RENAME a TO b; ALTER TABLE after DROP gone")
    ams(rename)
    ams("INSERT INTO after VALUES (1, 1, 'ams')")
    settle(BOTH)
    fra("UPDATE before SET n = n + 1, a = a || '+fra', gone = 'x'")
    settle(BOTH)
    fra(rename)
    same(rows("after"), ["(1,2,ams+fra)"])
    fra("DROP TABLE after")
    ams("DELETE FROM after")
    settle(BOTH)
    assert fra.finding("table no longer shared")
    ams("SELECT mlcache.detach('after')")
    same(ams("SELECT count(*) FROM pg_trigger WHERE tgrelid = 'after'::regclass"), 0)


def test_tables_with_no_column_to_merge():
    for site in BOTH:
        site("CREATE TABLE link (a int, b int, PRIMARY KEY (a, b));"
             "SELECT mlcache.attach('link', key => 'link:{a}:{b}', merge => '{}')")
    with apart(BOTH):
        ams("INSERT INTO link VALUES (1, 2), (1, 3)")
        fra("INSERT INTO link VALUES (1, 2), (1, 4) ON CONFLICT DO NOTHING")
    fra("DELETE FROM link WHERE b = 3; UPDATE link SET a = 2 WHERE b = 4")
    same(rows("link"), ["(1,2)", "(2,4)"])
    same(refusal(ams, """SELECT mlcache.merge('link:1:2', '{"": 1}')"""), "42703")

    share("bare", ", word text")
    for site in BOTH:
        site("ALTER TABLE bare DROP n")
    ams("INSERT INTO bare VALUES (1, 'still shared')")
    same(rows("bare"), ['(1,"still shared")'])


def test_a_new_table_is_waited_for():
    share("late", group=[ams])
    ams("INSERT INTO late VALUES (1, 1)")
    until("the finding", lambda: fra.finding("batch of a site does not fit"))

    # Others see the commit of attach a moment before their caches are invalidated.
    point = "commit-before-invalidations"
    fra("CREATE TABLE late (id int PRIMARY KEY, n int DEFAULT 0)")
    batch = ams.sealed()
    with ThreadPoolExecutor() as pool, closing(Session(fra.dsn)) as holder:
        holder("SELECT pg_advisory_lock(classid, objid) FROM mlcache.fault_lock(%s)", point)
        attached = pool.submit(
            fra.script, f"BEGIN; SET mlcache.fault_points = '{point}=wait'; {attach('late')} END")
        until("the flusher", lambda: fra.has(*batch) or fra(
            "SELECT count(*) FROM pg_locks WHERE relation = 'late'::regclass AND NOT granted"))
    attached.result()
    same(rows("late"), ["(1,1)"])


def test_text_that_the_encoding_lacks():
    share("words", ", word text")
    ams("INSERT INTO words VALUES (1, 0, 'é'), (2, 0, '雪')")
    settle(BOTH)
    same(fra.rows("SELECT word FROM words"), [("é",)])
    same(fra.rows("SELECT key, sqlstate FROM mlcache.rejected"), [("words:2", "22P05")])


def test_a_key_that_ddl_makes_invalid_stops_no_other():
    share("narrow")
    ams("INSERT INTO narrow VALUES (1, 1), (99999, 1); DELETE FROM narrow WHERE id > 1;"
        "ALTER TABLE narrow ALTER id TYPE smallint")
    same(rows("narrow"), ["(1,1)"])
    assert ams.finding("change was not sent")


def test_check_setup():
    def obstacles():
        return [detail.split()[1] for detail, in ams.rows(
            "SELECT detail FROM mlcache.check_setup()"
            " WHERE NOT ok AND (item LIKE '%risky' OR item LIKE 'site%')")]

    share("risky", ", mail text UNIQUE, boss int REFERENCES risky, s serial, CHECK (n >= 0)")
    same(obstacles(), ["foreign", "sequence", "sum", "unique"])
    ams("ALTER TABLE risky DROP mail, DROP boss, DROP CONSTRAINT risky_n_check;"
        "ALTER SEQUENCE risky_s_seq INCREMENT 100")
    same(obstacles(), [])


def test_the_fix_for_a_sequence():
    share("drawn", ', "Order" serial')
    for site in BOTH:
        site(site("SELECT fix FROM mlcache.check_setup() WHERE item LIKE '%drawn'"))
    for key, site in enumerate(BOTH * 2):
        site("INSERT INTO drawn VALUES (%s)", key)
    same(agreed(BOTH, 'SELECT "Order" FROM drawn ORDER BY id'), [(201,), (202,), (301,), (302,)])


def test_a_link_that_brings_nothing():
    def problem():
        return fra("SELECT detail FROM mlcache.check_setup()"
                   " WHERE item = 'site subscription second'") or ""

    ams("CREATE ROLE carrier LOGIN REPLICATION")
    fra("CREATE SUBSCRIPTION second CONNECTION %s PUBLICATION mlcache", ams.dsn + " user=carrier")
    assert "site_batch" in until("the finding", lambda: fra.finding("link to a site is down"))
    ams("GRANT USAGE ON SCHEMA mlcache TO carrier; GRANT SELECT ON mlcache.site_batch TO carrier")
    until("the copy", lambda: not problem())
    fra("ALTER SUBSCRIPTION second CONNECTION %s", ams.dsn + " user=nobody")
    until("the refusal", lambda: "not connected" in problem())
    fra("ALTER SUBSCRIPTION second DISABLE")
    assert "disabled" in problem()
    fra("ALTER SUBSCRIPTION second CONNECTION %s", ams.dsn)
    late = Site("ams", named=False)
    fra("CREATE SUBSCRIPTION early CONNECTION %s PUBLICATION mlcache", late.dsn)
    down = "link to a site is down"
    fra(fra.advice(down, ".*ENABLE;"))
    refresh = fra.advice(down, "ALTER .*REFRESH.*")
    late("SELECT mlcache.site('late')")
    fra(refresh)
    fra.loses(down)
    fra("DROP SUBSCRIPTION second")
    fra("DROP SUBSCRIPTION early")


def test_the_owner_dumps_a_site_whose_rows_it_can_read():
    def may_read():
        return site("SELECT has_table_privilege('keeper', 'mlcache.site_batch', 'SELECT')")

    site = Site("ams", "CREATE TABLE own (id int PRIMARY KEY, n int);"
                "ALTER TABLE own OWNER TO keeper; ALTER ROLE keeper LOGIN;" + attach("own"))
    site(f"ALTER DATABASE {site.database} OWNER TO keeper")
    until("the right", may_read)
    dump = run("pg_dump", "--no-subscriptions", site.dsn + " user=keeper")
    share("secret", group=[site])
    assert not may_read()
    site("GRANT SELECT ON secret TO keeper")
    assert may_read()

    # In the same database it has the same place, as on a server from the same image.
    site("DROP SCHEMA mlcache CASCADE; DROP TABLE own, secret; DROP PUBLICATION mlcache")
    site.script(dump.decode())
    site("SELECT mlcache.site('syd')")
    same(site("SELECT name FROM mlcache.sites WHERE local"), "syd")


def test_names_of_sites():
    same([refusal(ams, f"SELECT mlcache.{call}") for call in (
        "site('ams')", "site('other')", "site_expect('a/b')", "site_expect(NULL)",
        "site_expect('fra')", "site_remove('ams')", "site_send('pg_class')")],
        [None, "42710", "22023", "22023", "42710", "42704", "55000"])


def test_the_extension_can_be_dropped():
    fra.unsubscribe(ams)
    same(refusal(fra, "DROP EXTENSION mlcache CASCADE"), "2BP01")
    fra("DELETE FROM mlcache.rejected; DROP EXTENSION mlcache CASCADE")
    same(fra("CREATE TABLE free (); UPDATE parent SET n = 9 RETURNING n"), 9)
