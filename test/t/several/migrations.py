"""Types, defaults and keys that change at ams first, while both sites write."""
from application import attach, open_transaction
from world import Site, agreed, connect, error_of, refusal, same, settle, until

BOTH = ams, fra = Site("ams"), Site("fra")
connect(BOTH)
for each in BOTH:
    each("SET TimeZone = 'Europe/Berlin'")


def share(table: str, columns: str, values: str = "", **rules: str) -> None:
    for site in BOTH:
        site(f"CREATE TABLE {table} (id int PRIMARY KEY, {columns});"
             + (f"INSERT INTO {table} VALUES {values};" if values else "") + attach(table, **rules))


def old_site_writes(statements: str) -> None:
    fra(statements)
    batch = fra.sealed()
    until("the batch", lambda: ams.has(*batch))


def before_sealing(site: Site, *transactions: str) -> None:
    with open_transaction(site, "SELECT mlcache.site_lock()"):
        for statements in transactions:
            site(statements)


def rows(table: str) -> list[str]:
    same(agreed(BOTH, "SELECT key, error FROM mlcache.rejected"), [])
    return [row for row, in agreed(BOTH, f"SELECT t::text FROM {table} t ORDER BY id")]


def rekey(table: str, change: str) -> str:
    return (f"SELECT mlcache.detach('{table}'); ALTER TABLE {table} DROP CONSTRAINT {table}_pkey,"
            f" {change} ADD PRIMARY KEY (tenant, id);" + attach(table, "{tenant}:{id}", n="sum"))


def test_a_time_gets_the_zone_of_the_migration() -> None:
    migration = "ALTER TABLE talk ALTER at TYPE timestamptz"
    share("talk", "at timestamp")
    ams(migration + "; INSERT INTO talk VALUES (1, '2024-07-01 09:00')")
    old_site_writes("INSERT INTO talk VALUES (2, '2024-01-01 09:00')")
    assert "another type" in until("the advice", lambda: fra.finding(
        "batch of a site does not fit"))
    fra(migration)
    same(rows("talk"), ['(1,"2024-07-01 09:00:00+02")', '(2,"2024-01-01 09:00:00+01")'])


def test_a_migration_that_is_rolled_back() -> None:
    migration = "ALTER TABLE talk ALTER at TYPE timestamp"
    before_sealing(ams, migration, "UPDATE talk SET at = '2024-07-01 10:00' WHERE id = 1")
    old_site_writes("UPDATE talk SET at = '2024-07-01 10:00' WHERE id = 2")
    fra(migration)
    same(rows("talk"), ['(1,"2024-07-01 10:00:00")', '(2,"2024-07-01 10:00:00")'])


def test_using_converts_values_and_amounts() -> None:
    charge = "UPDATE bill SET due = due + 1 WHERE id = 1"
    migration = """
        ALTER TABLE bill ALTER due TYPE numeric(9, 2) USING due / 100.0,
            ALTER tags TYPE text[] USING string_to_array(tags, ' '),
            ALTER paid TYPE int USING CAST(paid AS int);
        ALTER TABLE bill ALTER paid TYPE text USING CASE paid WHEN 1 THEN 'yes' ELSE 'no' END;"""
    share("bill", "due int, tags text, paid boolean", "(1, 100, 'a', false)", due="sum")
    before_sealing(ams, charge, migration, "UPDATE bill SET due = due + 2")
    old_site_writes("UPDATE bill SET due = due + 50, tags = 'b c', paid = true;"
                    "INSERT INTO bill VALUES (2, 250, NULL, NULL) ON CONFLICT DO NOTHING")
    before_sealing(fra, charge, migration)
    same(rows("bill"), ['(1,3.52,"{b,c}",yes)', "(2,2.50,,no)"])


def test_what_cannot_be_converted_is_listed_and_repaired() -> None:
    migration = "ALTER TABLE lot ALTER price TYPE bigint USING price * size"
    share("lot", "price int, size int", "(1, 1, 10)")
    ams(migration)
    old_site_writes("UPDATE lot SET price = 2; INSERT INTO lot VALUES (2, 3, 10)")
    same(ams.rows("SELECT key FROM mlcache.rejected WHERE error ~ 'site_audit' ORDER BY 1"),
         [("lot:1",), ("lot:2",)])
    fra(migration)
    fra("SELECT mlcache.site_audit('lot', repair => true)")
    same(rows("lot"), ["(1,20,10)", "(2,30,10)"])


def test_a_new_column_gets_what_the_old_rows_got() -> None:
    migration = """ALTER TABLE note ADD pinned boolean DEFAULT true NOT NULL, ADD color text,
            ADD tags int[] DEFAULT '{1,2}';
        ALTER TABLE note ALTER pinned DROP DEFAULT, ALTER color SET DEFAULT 'red';
        ALTER TABLE note ALTER id TYPE bigint, ALTER tags DROP DEFAULT"""
    share("note", "n int")
    ams(migration)
    old_site_writes("INSERT INTO note VALUES (1, 1)")
    fra(migration)
    same(rows("note"), ['(1,1,t,,"{1,2}")'])


def test_refused_rows_follow_the_migration() -> None:
    migration = "ALTER TABLE tag ALTER name TYPE varchar(9), DROP required;"
    later = "ALTER TABLE tag ALTER n TYPE bigint USING n * 10"
    share("tag", "name varchar(2), required int NOT NULL, n int")
    ams(migration + "INSERT INTO tag VALUES (1, 'longer', 2)")
    until("the refusal", lambda: fra("SELECT count(*) FROM mlcache.rejected"))
    ams(later)
    fra(later)
    until("the next try", lambda: fra("SELECT count(*) FROM mlcache.site_stamp WHERE number < 0"))
    fra(migration)
    until("the row", lambda: fra("SELECT count(*) FROM tag"))
    same(rows("tag"), ["(1,longer,20)"])


def test_and_so_they_do_if_only_a_constraint_goes() -> None:
    migration = "ALTER TABLE memo ALTER body DROP NOT NULL;"
    share("memo", "body text NOT NULL")
    ams(migration + "INSERT INTO memo VALUES (1)")
    entry = until("the refusal", lambda: fra("SELECT id FROM mlcache.rejected"))
    fra(migration)
    until("the row", lambda: fra("SELECT count(*) FROM memo"))
    same([refusal(fra, "SELECT mlcache.retry(%s)", each) for each in (entry, entry + 99)],
         [None, "42704"])


def test_retry_says_how_to_mend_a_former_label_or_fraction() -> None:
    migration = "ALTER TYPE mood RENAME VALUE 'up' TO 'glad'; ALTER TABLE face ALTER n TYPE int"
    for site in BOTH:
        site("CREATE TYPE mood AS ENUM ('up')")
    share("face", "m mood, n numeric", "(1, NULL, 1.4)", n="sum")
    ams(migration)
    old_site_writes("UPDATE face SET n = n + 1.4; INSERT INTO face VALUES (2, 'up', 0)")
    fra(migration)
    same(refusal(ams, "SELECT mlcache.retry(id) FROM mlcache.rejected"), "22P02")
    assert "HINT:  If the value is from before a migration" in ams.server.log()
    fra("SELECT mlcache.site_audit('face', repair => true)")
    same(rows("face"), ["(1,,3)", "(2,glad,0)"])


def test_values_in_stamps_and_whole_amounts() -> None:
    migration = ("ALTER TABLE seen ALTER at TYPE date USING date '2024-01-01' + at,"
                 " ALTER n TYPE int, ALTER low TYPE smallint;")
    share("seen", "at int, n numeric(5, 2), low numeric(5, 2)", "(1, 0, 0, 9)",
          at="greatest", n="sum", low="least")
    ams(migration)
    ams("UPDATE seen SET at = '2024-01-09', low = 5")
    ams.sealed()
    old_site_writes("UPDATE seen SET at = 3, n = n + 10, low = 7")
    fra(migration)
    same(rows("seen"), ["(1,2024-01-09,10,5)"])


def test_a_migration_that_rewrites_old_values() -> None:
    for table in "price", "safe":
        share(table, "n int, m int", "(1, 5, NULL)", n="last")
    for site in BOTH:
        site("CREATE TABLE parted (id int PRIMARY KEY, m int, n int) PARTITION BY LIST (id);"
             "CREATE TABLE rest (n int, id int PRIMARY KEY, m int); INSERT INTO rest VALUES (5, 1);"
             "ALTER TABLE parted ATTACH PARTITION rest DEFAULT;" + attach("parted"))
    ams("ALTER TABLE safe ADD cents int; UPDATE safe SET cents = n * 100, m = 0;"
        "ALTER TABLE safe ALTER m SET NOT NULL")
    ams("LOCK price; UPDATE price SET n = 6; CREATE TEMP TABLE t (id int) ON COMMIT DROP;"
        "CREATE INDEX ON t (id); ALTER TABLE t ADD n int")
    ams("ALTER TABLE price DROP m")
    fill = "ALTER TABLE price ADD {0} int; UPDATE price SET {0} = {1} * 100;".format
    touch = ("CREATE FUNCTION touch() RETURNS trigger LANGUAGE plpgsql AS"
             " 'BEGIN NEW.n = NEW.n + 1; RETURN NEW; END';"
             "CREATE TRIGGER touch BEFORE UPDATE ON price FOR EACH ROW EXECUTE FUNCTION touch();")
    for refused, migration in [
            (True, "UPDATE safe SET n = 1; ALTER TABLE safe RENAME n TO o"),
            (True, "ALTER TABLE safe ALTER id TYPE bigint; UPDATE safe SET id = id + 1000"),
            (True, "UPDATE safe SET n = 1; ALTER TABLE price ADD o int"),
            (True, "CREATE INDEX ON safe (n); UPDATE safe SET n = 1"),
            (True, "CREATE INDEX ON safe (n); INSERT INTO safe VALUES (1, 0, 0)"
                   " ON CONFLICT (id) DO UPDATE SET n = safe.n * 100"),
            (True, "CREATE INDEX ON safe (n); MERGE INTO safe USING (SELECT) one ON true"
                   " WHEN MATCHED THEN UPDATE SET n = n * 100"),
            (True, "ALTER TABLE safe ADD o int; UPDATE parted SET n = n * 100"),
            (True, fill("o", "n") + "ALTER TABLE price DROP n; ALTER TABLE price RENAME o TO n"),
            (True, "ALTER TABLE price RENAME n TO o;" + fill("n", "o")),
            (True, "CREATE INDEX ON safe (n); DO 'BEGIN UPDATE safe SET n = 1;"
                   " EXCEPTION WHEN OTHERS THEN END'; UPDATE safe SET n = 1"),
            (False, "SAVEPOINT s; UPDATE safe SET n = 1; ROLLBACK TO s; CREATE INDEX ON safe (n)"),
            (False, "SAVEPOINT s; CREATE INDEX ON safe (n); ROLLBACK TO s; UPDATE safe SET n = 1"),
            (False, "ALTER TABLE price ADD o int; UPDATE price SET o = 1, n = n"),
            (False, touch + fill("o", "n")),
            (False, fill("o", "n") + "ALTER TABLE price DROP n"),
            (False, fill("m", "n"))]:
        same((migration, refusal(ams, f"BEGIN; {migration}")),
             (migration, "25000" if refused else None))
        ams("ROLLBACK")
    widen, multiply = "ALTER TABLE price ALTER n TYPE bigint;", "UPDATE price SET n = n * 100"
    assert "at one site only" in error_of(ams, widen + multiply).message_hint
    ams(widen)
    ams(multiply)
    same(agreed(BOTH, "SELECT n FROM price"), [(600,)])


def test_an_audit_that_cannot_compare_says_so() -> None:
    query = ("SELECT detail FROM mlcache.health()"
             " WHERE finding = 'sites not compared' AND subject = 'public.safe at fra'")
    until("the reason", lambda: '"cents" is missing' in (ams(query) or ""), 0.2)
    fra("ALTER TABLE safe ADD cents int")
    settle(BOTH)
    same(ams.rows("SELECT mlcache.site_audit('safe')"), [])
    fra("ALTER TABLE price ALTER n TYPE bigint, DROP m")
    until("its end", lambda: not ams(query), 0.2)


def test_only_ddl_on_a_shared_table_is_inspected() -> None:
    def inspections(statements: str) -> int:
        calls = ("SELECT coalesce(sum(calls), 0) FROM pg_stat_xact_user_functions"
                 " WHERE funcname = 'site_misfits'")
        with open_transaction(ams, "SET LOCAL track_functions = pl") as session:
            count = -session(calls) + session(f"{statements}; {calls}")
            session("ROLLBACK")
        return int(count)

    same(inspections("UPDATE price SET n = 1; CREATE TEMP TABLE cart (id int);"
                     "ALTER TABLE cart ADD n int; CREATE INDEX ON cart (n);"
                     "GRANT SELECT ON cart TO PUBLIC; CREATE VIEW prices AS TABLE price;"
                     "DROP VIEW prices; DROP TABLE cart"), 0)
    for statement in ("ALTER TABLE price DISABLE TRIGGER ALL", "DROP TRIGGER mlcache_site ON price",
                      "ALTER SCHEMA public RENAME TO shop", "DROP TABLE price"):
        assert inspections(statement), statement


def test_a_wider_key() -> None:
    share("task", "tenant int NOT NULL, n int", "(1, 7, 0), (2, 8, 0), (3, 9, 0)", n="sum")
    before_sealing(ams, "UPDATE task SET n = n + 1; DELETE FROM task WHERE id = 3",
                   rekey("task", "") + "INSERT INTO task VALUES (5, 7, 0)")
    with open_transaction(ams, "SELECT mlcache.site_lock()"):
        for statement in ("INSERT INTO task VALUES (4, 6, 0); DELETE FROM task WHERE id = 2",
                          "UPDATE task SET n = n + 10 WHERE id <> 3"):
            fra(statement)
            fra.sealed()
    before_sealing(fra, "UPDATE task SET n = n + 100 WHERE id = 1", rekey("task", ""))
    settle(BOTH)
    same(agreed(BOTH, "TABLE task ORDER BY id"), [(1, 7, 111), (4, 6, 10), (5, 7, 0)])
    same(agreed(BOTH, "SELECT key, error FROM mlcache.rejected"), [])


def test_a_key_with_a_new_column() -> None:
    migration = rekey("card", "ADD tenant int DEFAULT 1,")
    share("card", "n int", "(1, 0), (2, 0), (4, 0)", n="sum")
    ams(migration + "INSERT INTO card VALUES (2, 0, 2)")
    old_site_writes("UPDATE card SET n = n + 1; INSERT INTO card VALUES (3, 3)")
    fra("DELETE FROM card WHERE id = 4;" + migration)
    same(ams.rows("SELECT key, changes FROM mlcache.rejected"), [("2", {"n": "1"})])
    same(refusal(ams, "SELECT mlcache.retry(id) FROM mlcache.rejected"), "55000")
    settle(BOTH)
    same(fra.rows("SELECT key, mended FROM mlcache.site_audit('card', repair => true)"),
         [("card:1:2", True)])
    ams("DELETE FROM mlcache.rejected")


def test_a_deploy_of_several_migrations() -> None:
    def deploy(table: str, *steps: str) -> list[str]:
        share(table, "tenant int NOT NULL, n int", "(1, 7, 0)", n="sum")
        for site in BOTH:
            for step in steps:
                before_sealing(site, step, f"UPDATE {table} SET n = n + 1")
                site.sealed()
        return rows(table)

    same(deploy("twice", rekey("twice", ""),
                "SELECT mlcache.detach('twice');" + attach("twice", "{id}:{tenant}", n="sum")),
         ["(1,7,4)"])
    same(deploy("back", "ALTER TABLE back ALTER n TYPE numeric USING n / 100.0",
                "ALTER TABLE back ALTER n TYPE int USING n * 100"), ["(1,7,202)"])


def test_a_site_that_is_two_migrations_behind() -> None:
    migration = ("ALTER TABLE ware ADD price int;"
                 "ALTER TABLE ware ALTER price TYPE numeric(5, 0) USING price / 100.0;")
    share("ware", "n int")
    ams(migration + "INSERT INTO ware VALUES (1, 0, 25)")
    until("the advice", lambda: "ware" in (fra.finding("batch of a site does not fit") or ""))
    fra(migration)
    same(rows("ware"), ["(1,0,25)"])


def test_what_the_migrations_leave_different_is_found() -> None:
    share("drawn", "n int", "(1, 0)")
    share("scaled", "n int")
    share("derived", "n int GENERATED ALWAYS AS (id * 2) STORED")
    for site in BOTH:
        site("ALTER TABLE drawn ADD made timestamptz DEFAULT now();"
             "ALTER TABLE scaled ALTER n TYPE int USING n * 10")
        site("ALTER TABLE derived ALTER n DROP EXPRESSION")
        if site is ams:
            old_site_writes("INSERT INTO scaled VALUES (1, 1); INSERT INTO derived VALUES (1)")
    for table in "drawn", "scaled", "derived":
        until("the finding", lambda: fra(
            "SELECT count(*) FROM mlcache.health() WHERE finding = 'sites differ'"
            " AND subject ~ %s", table), 0.2)
        same(fra.rows("SELECT key FROM mlcache.site_audit(%s, repair => true)", table),
             [(f"{table}:1",)])
    until("the audits to end", lambda: not fra(
        "SELECT count(*) FROM mlcache.site_definition WHERE to_audit"), 0.2)


def test_rows_from_before_a_table_was_shared_are_audited() -> None:
    share("swapped", "n int")
    for site in BOTH:
        site("CREATE TABLE seeded (id int PRIMARY KEY) PARTITION BY RANGE (id);"
             "CREATE TABLE seeds PARTITION OF seeded DEFAULT; ALTER TABLE swapped RENAME TO former;"
             "CREATE TABLE swapped (LIKE former INCLUDING ALL); SELECT mlcache.detach('former')")
    for table in "swapped", "seeded":
        fra(f"INSERT INTO {table} VALUES (1)")
        for site in BOTH:
            site(attach(table))
    until("the findings", lambda: fra(
        "SELECT count(*) = 2 FROM mlcache.health() WHERE finding = 'sites differ'"
        " AND subject ~ 'swapped|seeded'"), 0.2)


def test_a_column_that_replaces_a_counter_is_reported() -> None:
    drifted = "SELECT detail FROM mlcache.health() WHERE finding = 'rule drifted' AND subject ~ %s"
    for table, removal in ("dropped", "DROP n"), ("renamed", "RENAME n TO o"):
        share(table, "n int, wide bigint", n="sum")
        del ams.connection.notices[:]
        for site in BOTH:
            site(f"ALTER TABLE {table} {removal}")
            same(site(drifted, table), None)
            site(f"ALTER TABLE {table} RENAME wide TO n")
            site(f"ALTER TABLE {table} ADD other int")
            assert 'Column "n"' in site(drifted, table)
            site(f"SELECT mlcache.detach('{table}');" + attach(table, n="sum"))
            same(site(drifted, table), None)
        same(sum("no longer has a merge rule" in each for each in ams.connection.notices), 1)
        same(sum("may lack changes" in each for each in ams.connection.notices), 1)


def test_a_column_that_replaces_one_under_last_has_not_drifted() -> None:
    share("titled", "n int, wide bigint", n="last", wide="last")
    del ams.connection.notices[:]
    for site in BOTH:
        site("ALTER TABLE titled DROP n; ALTER TABLE titled ADD n text")
        same(site("SELECT detail FROM mlcache.health() WHERE finding = 'rule drifted'"
                  " AND subject ~ 'titled'"), None)
    same(sum("may lack changes" in each for each in ams.connection.notices), 1)


def test_migrations_need_no_event_trigger() -> None:
    ways = ["ALTER EVENT TRIGGER mlcache_site DISABLE; {};"
            "ALTER EVENT TRIGGER mlcache_site ENABLE ALWAYS"]
    if ams.connection.server_version >= 170000:
        ways.append("SET LOCAL event_triggers = off; {}")
    for number, way in enumerate(ways):
        table = f"unseen{number}"
        migration = way.format(f"ALTER TABLE {table} ALTER n TYPE bigint USING n * 100;"
                               f"ALTER TABLE {table} RENAME word TO title")
        for site in BOTH:
            site(f"CREATE TABLE {table} (id int PRIMARY KEY, n int, word text)"
                 " PARTITION BY LIST (id);" + attach(table))
            site(way.format(f"CREATE TABLE {table}_rest PARTITION OF {table} DEFAULT"))
        ams(f"INSERT INTO {table} VALUES (1, 1, 'a')")
        same(rows(table), ["(1,1,a)"])
        ams(migration)
        old_site_writes(f"INSERT INTO {table} VALUES (2, 2, 'b')")
        fra(migration)
        same(rows(table), ["(1,100,a)", "(2,200,b)"])


def test_each_site_computes_its_virtual_columns() -> None:
    if ams.connection.server_version < 180000:
        return
    migration = "ALTER TABLE line ALTER total SET EXPRESSION AS (n * 3)"
    share("line", "total int GENERATED ALWAYS AS (n * 2) VIRTUAL NOT NULL, n int", n="sum")
    ams("INSERT INTO line (id, n) VALUES (1, 1)")
    same(rows("line"), ["(1,2,1)"])
    ams(migration)
    ams("UPDATE line SET n = n + 1")
    old_site_writes("UPDATE line SET n = n + 2")
    fra(migration)
    same(rows("line"), ["(1,12,4)"])


def test_the_audit_stops_where_a_migration_has_left_all_rows_different() -> None:
    count = 90000
    for site in BOTH:
        site("CREATE TABLE dated (id int PRIMARY KEY, n int);"
             f"INSERT INTO dated SELECT generate_series(1, {count});" + attach("dated"))
    for site in BOTH:
        site("ALTER TABLE dated ADD made timestamptz DEFAULT now()")
    found = until("the audit", lambda: fra(
        "SELECT max(differing) FROM mlcache.site_audits WHERE relation = 'dated'::regclass"), 0.2)
    assert found < count, found
    for site in BOTH:
        site("DROP TABLE dated")
