"""mlcache-sidecar compare, beside a primary without mlcache and with logins that can only read."""
import concurrent.futures
import contextlib
import json
import os
import pathlib
import re
import shutil
import socket
import subprocess
import sys
import unittest
import urllib.parse

from mlctest import PATIENCE, main, until
from world import PASSWORD, SCRIPT, WORK, Pooler, Primary, cache, execute, numbers
from world import readable_forms, unreadable_forms

GUIDE = pathlib.Path("audit.md").read_text("utf-8")
EXAMPLE = re.search(r"```text\n(line 1: .*?)```", GUIDE, re.S)[1]
ACL = re.search(r"ACL SETUSER reader .*", pathlib.Path("reference.md").read_text("utf-8"))[0]

# It decodes values that are JSON backwards.  Before its second answer it runs its argument.
DECODER = """
import json, sys
from world import cache
print("Booting, with a secret")
for number, line in enumerate(sys.stdin):
    keys = json.loads(line)["keys"]
    if number == 1:
        exec(sys.argv[1])
    print(json.dumps({"copies": {key: cache.get(key)[::-1] for key in keys}}), flush=True)
"""


def setUpModule():
    global primary
    primary = Primary()
    primary.sql(
        "CREATE ROLE reader LOGIN; ALTER ROLE reader SET default_transaction_read_only = on;"
        "CREATE SCHEMA types; GRANT USAGE ON SCHEMA types TO PUBLIC;"
        "CREATE EXTENSION citext SCHEMA types",
        user="postgres",
    )
    primary.sql(
        """CREATE TABLE product (id int PRIMARY KEY, name text, price int);
        INSERT INTO product SELECT g, 'Secret ' || g, g FROM generate_series(1, 20000) g;
        ANALYZE product; GRANT SELECT ON product TO reader"""
    )
    cache.execute_command(*ACL.split())


def store(template, query):
    for row in primary.sql(f"SELECT json_agg(r) FROM ({query}) r", user="postgres"):
        cache.set(template.format(**row), json.dumps(row))


def compare(rules, *decoder, server=None, url=None, stream="stdout"):
    """Returns the exit status, and the report or else the messages."""
    server, file = server or primary, WORK / f"rules{next(numbers)}"
    url = url or f"postgres://reader@/shop?host={server.dir}&port={server.port}"
    file.write_bytes(rules.encode() if isinstance(rules, str) else rules)
    done = subprocess.run(
        [SCRIPT, "compare", file, *decoder],
        env={
            **os.environ,
            "MLCACHE_SIDECAR_DIR": str(WORK / "compare"),
            "MLCACHE_REDIS_URL": os.environ["MLC_REDIS_URL"].replace("://", "://reader:secret@")
            + f"?timeout={PATIENCE}000&connect_timeout={PATIENCE}000",
            "MLCACHE_PRIMARY_URL": url,
        },
        capture_output=True,
        text=True,
        timeout=3 * PATIENCE,
    )
    assert not re.search("secret|hush", done.stdout + done.stderr, re.I), done
    return done.returncode, getattr(done, stream) or done.stderr


def whole_scans():
    """A session hands in its statistics when it ends."""
    until(lambda: primary.sql("SELECT count(*) FROM pg_stat_activity WHERE datname = 'shop'") == 1)
    return primary.sql("SELECT sum(seq_scan) FROM pg_stat_user_tables")


class Compare(unittest.TestCase):
    maxDiff = None

    def setUp(self):
        cache.flushall()

    def plant(self, template="shop:product/{id}", count=200):
        store(template, f"SELECT * FROM product WHERE id <= {count}")
        store(template, "SELECT id, name, 0 AS price FROM product WHERE id IN (7, 8)")

    def test_guide(self):
        self.plant(count=199)
        cache.set("shop:product/20009", '{"id": 20009}')
        changes = cache.info()["rdb_changes_since_last_save"]
        password = urllib.parse.quote(PASSWORD, safe="")
        url = f"postgres://cache:{password}@{primary.host}:{primary.port}/shop?sslmode=require"
        self.assertEqual(compare("product shop:product/{id}", url=url), (1, EXAMPLE))
        self.assertEqual(cache.info()["rdb_changes_since_last_save"], changes)
        self.assertEqual(list((WORK / "compare/compare").iterdir()), [])

    def test_json_file(self):
        self.plant()
        table = {"relation": "public.product", "key": "shop:product/{id}", "action": "delete"}
        page = {"key": "page/{id}", "query": "SELECT * FROM product WHERE id = {id}"}
        file = "\ufeff" + json.dumps([page, table], indent=1).replace("\n", "\r\n")
        status, report = compare(file)
        self.assertEqual(status, 1)
        self.assertRegex(report, r"^entry 1 \('page/{id}'\):\n  not compared: .*query.\n"
                                 r"entry 2: public.product shop:product/{id}\n  200 keys: 198 ")

        store("shop:product/{id}", "SELECT * FROM product WHERE id <= 200")
        self.assertEqual(compare(json.dumps([page, table]))[0], 0)
        for file, words in [
            (json.dumps([page]), "not compared"),
            (json.dumps([table, {**table, "relation": "gone"}]), "has no table public.gone"),
            (json.dumps([table, {"relation": "product"}]), 'not compared: it has no "key"'),
            (json.dumps([table])[:-1], "not valid JSON"),
            ('[\n{"key": "a\\u0000"}]', "line 2"),
            ("# rules\r\n\r\nproduct a\0:{id}", "with a byte order mark, in line 3"),
        ]:
            status, report = compare(file)
            self.assertEqual(status, 2)
            self.assertIn(words, report)

    def test_files_as_people_save_them(self):
        """test/measure takes a file of lines through the same forms."""
        self.plant("café/{id}")
        text = '[{"relation": "product",\n "key": "café/{id}"}]\n'
        clean = compare(text)
        self.assertIn("200 keys: 198 ", clean[1])
        for name, content in readable_forms(text):
            self.assertEqual(compare(content), clean, name)
        for name, content, refusal in unreadable_forms(text):
            status, report = compare(content)
            self.assertEqual(status, 2, name)
            self.assertRegex(report, refusal, name)

    def test_invisible_character(self):
        entry = {"relation": "product", "key": "shop:product/{id}\u00a0"}
        for file, place in (json.dumps([entry]), "entry"), ("product " + entry["key"], "line"):
            self.assertRegex(compare(file, stream="stderr")[1], f"{place} 1: WARNING: .*invisible")

    @unittest.skipUnless(shutil.which("pgbouncer"), "there is no pgbouncer")
    def test_true_cache_through_a_pooler(self):
        pooler = Pooler(primary)
        self.addCleanup(pooler.stop)
        before = pooler.session()
        store("p:{id}", "SELECT * FROM product WHERE id <= 300")
        self.assertEqual(
            compare("product p:{id}", url=pooler.url),
            (0, "line 1: public.product p:{id}\n  300 keys: 300 fresh, 0 stale\n"),
        )
        self.assertEqual(pooler.session(), before)

    def test_each_line_stands_alone_and_reads_no_table_whole(self):
        primary.sql(
            """CREATE TYPE tier AS ENUM ('gold', 'tin'); CREATE DOMAIN cents AS numeric(8, 2);
            CREATE TABLE "Plan" (name tier PRIMARY KEY, fee cents, seats int[], since timestamptz);
            INSERT INTO "Plan" VALUES ('gold', 1.5, '{1,2}', '2024-01-01 00:00+00');
            CREATE TABLE member (mail types.citext PRIMARY KEY, visits int, pin int);
            INSERT INTO member VALUES ('A@x', 1, 1), ('b@x', 1, 1);
            CREATE TABLE stock (shop int, item int, n int, PRIMARY KEY (shop, item));
            INSERT INTO stock SELECT g, g, 1 FROM generate_series(1, 20000) g; ANALYZE stock;
            CREATE TABLE sale (shop int, item int, n int); CREATE INDEX ON sale (shop);
            INSERT INTO sale SELECT g % 3, g, g FROM generate_series(1, 20000) g;
            CREATE INDEX ON sale (n); ANALYZE sale;
            CREATE TABLE bin (shop int, item int, n int, PRIMARY KEY (shop, item))
                PARTITION BY HASH (shop);
            DO $$ BEGIN FOR i IN 0 .. 15 LOOP
                EXECUTE 'CREATE TABLE bin' || i || ' PARTITION OF bin'
                    || ' FOR VALUES WITH (MODULUS 16, REMAINDER ' || i || ')';
            END LOOP; END $$;
            INSERT INTO bin SELECT g, g, g FROM generate_series(1, 12000) g;
            CREATE INDEX ON bin (n); ANALYZE bin;
            CREATE TABLE cart (shop int, item int, n int); CREATE INDEX ON cart (shop);
            INSERT INTO cart SELECT greatest(g, 6000), g, 1 FROM generate_series(1, 20000) g;
            CREATE TABLE visit (shop int, day int, item int, PRIMARY KEY (shop, day, item));
            INSERT INTO visit SELECT g % 10, g, g FROM generate_series(1, 20000) g;
            CREATE TABLE rack (shop int, item int, n int) PARTITION BY LIST (shop);
            CREATE TABLE rack0 PARTITION OF rack FOR VALUES IN (0);
            CREATE TABLE rack1 PARTITION OF rack FOR VALUES IN (1);
            INSERT INTO rack SELECT g % 2, g / 200, g FROM generate_series(1, 20000) g;
            CREATE INDEX ON rack (item);
            CREATE TABLE shelf AS SELECT g / 900 AS shop, g / 30 AS item
                FROM generate_series(1, 20000) g ORDER BY md5(g::text);
            CREATE INDEX ON shelf (item); ANALYZE cart, visit, rack, shelf;
            GRANT SELECT ON cart, visit, rack, shelf TO reader;
            CREATE TABLE hidden (id int PRIMARY KEY, n int); INSERT INTO hidden VALUES (1, 1);
            ALTER TABLE hidden ENABLE ROW LEVEL SECURITY;
            CREATE POLICY other ON hidden USING (n = 2);
            CREATE TABLE guarded (id int PRIMARY KEY, n int); INSERT INTO guarded VALUES (1, 1);
            CREATE FUNCTION admits() RETURNS boolean LANGUAGE plpgsql
                AS 'BEGIN RETURN EXISTS (TABLE hidden); END';
            ALTER TABLE guarded ENABLE ROW LEVEL SECURITY;
            CREATE POLICY few ON guarded USING (admits());
            CREATE VIEW offer AS SELECT * FROM product;
            GRANT SELECT ON "Plan", stock, sale, bin, hidden, guarded, offer TO reader;
            GRANT SELECT (mail, visits) ON member TO reader"""
        )
        store("plan:{name}", 'SELECT * FROM "Plan"')
        store("member:{mail}", "SELECT * FROM member")
        store("mail:{mail}", "SELECT * FROM member")
        store("hidden:{id}", "SELECT * FROM hidden")
        store("sale:{shop}:{n}", "SELECT * FROM sale WHERE n = 1")
        store("bin:{n}", "SELECT * FROM bin WHERE n = 1")
        self.plant("offer:{id}", 20)
        cache.mset({"plan:session9f": "{}", "item:1": "{}", "name:x": "{}", "pickle:1": b"\x80"})
        primary.sql("UPDATE member SET visits = 2 WHERE mail = 'A@x'")
        expected = {
            '"Plan" plan:{name}': r"1 fresh, 0 stale, 1 without a row\n  no row: 1\n",
            "member member:{mail}": r"differs in visits: 1 .*\)\n.*tokens.*\n.*never compared: pin",
            "member mail:{mail} confirmed": r"differs in visits: 1 .*mail:A@x\n",
            "offer offer:{id}": r"18 fresh, 2 stale",
            "hidden hidden:{id}": r"1 not comparable",
            "guarded hidden:{id}": r"not compared: .*BYPASSRLS",
            "product name:{name}": r"not compared: no index of public.product",
            "stock item:{item}": r"not compared: no index of public.stock",
            "sale sale:{shop}:{item}": r"not compared: no index of public.sale",
            "sale sale:{shop}:{n}": r"1 fresh",
            "bin bin:{item}": r"not compared: no index of public.bin",
            "bin bin:{n}": r"1 fresh",
            "cart cart:{shop}:{item}": r"not compared: no index of public.cart",
            "visit visit:{shop}:{item}": r"not compared: no index of public.visit",
            "rack rack:{shop}:{item}": r"no key matches",
            "shelf shelf:{shop}:{item}": r"no key matches",
            "product pickle:{id}": r"name a decoder",
            "product typo:{id}": r"no key matches",
            "product offer:{pk}": r'not compared: column "pk"',
            "absent a:{id}": r"not compared: the database has no table public.absent",
            "product": r"not compared: a rule is a table",
        }
        scans = whole_scans()
        status, report = compare("\n".join(expected))
        self.assertEqual(status, 2)
        parts = re.split(r"(?m)^line \d+:", report)[1:]
        for part, words in zip(parts, expected.values(), strict=True):
            self.assertRegex(part, words)
        self.assertEqual(whole_scans(), scans)
        self.assertNotIn("session9f", report + primary.log.read_text())

    def test_small_table_needs_no_index(self):
        primary.sql(
            """CREATE TABLE page AS SELECT g AS id, g + 1000 AS code, g AS hits
                FROM generate_series(1, 2000) g;
            CREATE VIEW teaser AS TABLE page; GRANT SELECT ON page, teaser TO reader"""
        )
        store("page:{code}", "SELECT * FROM page WHERE id <= 200")
        primary.sql("UPDATE page SET hits = 0 WHERE id = 7")
        self.assertRegex(
            compare("page page:{code}\nteaser page:{code}")[1],
            r"(?s)199 fresh, 1 stale.*page:1007\n.*not compared: no index of public.teaser",
        )

    def test_keys_do_not_count_as_used(self):
        if tuple(map(int, cache.info()["redis_version"].split(".")[:2])) < (7, 2):
            self.skipTest("this Redis has no CLIENT NO-TOUCH")
        cache.execute_command("ACL SETUSER reader +client|no-touch")
        self.addCleanup(cache.execute_command, "ACL SETUSER reader -client|no-touch")
        self.plant(count=20)
        cache.hset("shop:product/21", mapping={"id": 21, "name": "Secret 21", "price": 21})
        for key in cache.keys():
            cache.restore(key, 0, cache.dump(key), replace=True, idletime=100000)
        self.assertRegex(compare("product shop:product/{id}")[1], "19 fresh, 2 stale")
        self.assertGreater(min(cache.object("idletime", key) for key in cache.keys()), 90000)

    def test_lists(self):
        primary.sql(
            """CREATE TABLE seat (id int PRIMARY KEY, hall int, name text, price int);
            INSERT INTO seat SELECT g, g % 10, 'Seat ' || g, g FROM generate_series(1, 100) g;
            CREATE INDEX ON seat (hall); GRANT SELECT ON seat TO reader"""
        )
        store("hall:{hall}", "SELECT hall, json_agg(seat) AS seats FROM seat GROUP BY hall")
        store("seats", "SELECT json_agg(seat) AS data FROM seat")
        self.assertEqual(compare("seat hall:{hall}\nseat seats")[0], 0)
        primary.sql("INSERT INTO seat VALUES (101, 5, 'New', 1)")
        primary.sql("UPDATE seat SET price = 0, name = upper(name) WHERE id = 13")
        status, report = compare("seat hall:{hall}\nseat seats")
        self.assertEqual(status, 1)
        self.assertRegex(report, r"(?s)8 fresh, 1 stale.*as hall:3\n.*0 fresh, 1 stale.*as seats\n")
        self.assertRegex(report, r"(?s)1 not comparable\n.*may lack rows")
        self.assertRegex(report, r"stale in price: 1 .*\n  differs in name: 1 ")

    def test_empty_lists_prove_nothing(self):
        primary.sql(
            """CREATE TABLE part (who int, role text, PRIMARY KEY (who, role));
            INSERT INTO part VALUES (1, 'staff'); GRANT SELECT ON part TO reader"""
        )
        cache.mset({"roles:1": '["staff", "admin"]', "roles:2": "[]", "roles:3": "[]"})
        status, report = compare("part roles:{who}")
        self.assertEqual((status, "Empty lists among the fresh values: 2." in report), (2, True))

    def decode(self, before_second_look, **options):
        self.plant(count=20)
        cache.mset({key: cache.get(key)[::-1] for key in cache.keys()})
        decoder = [sys.executable, "-c", DECODER, before_second_look]
        return compare("product shop:product/{id}", *decoder, **options)

    def test_write_between_the_looks_is_seen(self):
        self.addCleanup(primary.sql, "UPDATE product SET price = id WHERE id = 7")
        write = (
            f"import psycopg2; c = psycopg2.connect('host={primary.dir} port={primary.port}"
            " dbname=shop user=app'); c.cursor().execute("
            "'UPDATE product SET price = 0 WHERE id = 7'); c.commit()"
        )
        status, report = self.decode(write)
        self.assertEqual(status, 1)
        self.assertRegex(report, r"19 fresh, 1 stale.*\n.*such as shop:product/8\n")

    def test_lost_connection_is_opened_again(self):
        ending = (
            f"import psycopg2; c = psycopg2.connect('host={primary.dir} port={primary.port}"
            " dbname=shop user=postgres'); c.cursor().execute('SELECT pg_terminate_backend(pid,"
            f" {PATIENCE}000) FROM pg_stat_activity WHERE usename = %s', ['reader'])"
        )
        self.assertRegex(self.decode(ending)[1], "18 fresh, 2 stale")

    def test_primary_that_refuses_for_a_while(self):
        self.addCleanup(primary.sql, "ALTER ROLE reader LOGIN", user="postgres")
        ending = (
            f"import psycopg2; c = psycopg2.connect('host={primary.dir} port={primary.port}"
            " dbname=shop user=postgres'); c.cursor().execute('ALTER ROLE reader NOLOGIN; COMMIT;"
            f" SELECT pg_terminate_backend(pid, {PATIENCE}000) FROM pg_stat_activity"
            " WHERE usename = %s', ['reader'])"
        )
        with concurrent.futures.ThreadPoolExecutor() as pool:
            run = pool.submit(self.decode, ending)
            until(lambda: "not permitted to log in" in primary.log.read_text(), "a refusal")
            primary.sql("ALTER ROLE reader LOGIN", user="postgres")
            self.assertRegex(run.result()[1], "18 fresh, 2 stale")

    def test_lost_connection_to_redis(self):
        self.plant(count=200)
        cache.mset({key: cache.get(key)[::-1] for key in cache.keys()})
        decoder = [sys.executable, "-c", DECODER, "cache.client_kill_filter(user='reader')"]
        self.assertRegex(compare("product shop:product/{id}", *decoder)[1], "198 fresh, 2 stale")

    def test_replica_of_redis_without_its_master(self):
        self.plant(count=20)
        cache.execute_command("REPLICAOF", "127.0.0.1", 0)
        self.addCleanup(cache.execute_command, "REPLICAOF NO ONE")
        status, report = compare("product shop:product/{id}")
        self.assertEqual((status, "has lost its master" in report), (2, True))

    def test_first_host_says_nothing(self):
        self.plant(count=20)
        with socket.create_server((primary.host, 0)) as silent:
            hosts = f"{primary.host}:{silent.getsockname()[1]},{primary.host}:{primary.port}"
            password = urllib.parse.quote(PASSWORD, safe="")
            url = f"postgres://cache:{password}@{hosts}/shop?connect_timeout=4"
            self.assertRegex(compare("product shop:product/{id}", url=url)[1], "18 fresh, 2 stale")

    def test_share_counts_values_that_were_not_compared(self):
        self.plant(count=20)
        cache.mset({f"shop:product/{n}": b"\x80" for n in range(21, 201)})
        status, report = compare("product shop:product/{id}")
        self.assertEqual((status, "2 stale (at least 1.00 %)" in report), (1, True))

    def test_decoder_that_fails(self):
        self.assertEqual(self.decode("sys.exit(1)")[0], 2)
        status, report = compare("product shop:product/{id}", "false")
        self.assertEqual((status, "the decoder has ended" in report), (2, True))

    def test_standby(self):
        standby = Primary(copy_of=primary)
        self.addCleanup(standby.stop)
        self.addCleanup(primary.sql, "UPDATE product SET price = id WHERE id = 3")
        standby.sql("SELECT pg_wal_replay_pause()", user="postgres")
        position = primary.sql(
            "BEGIN; UPDATE product SET price = -3 WHERE id = 3; COMMIT; SELECT pg_current_wal_lsn()"
        )
        until(lambda: standby.sql("SELECT pg_last_wal_receive_lsn() >= %s", position))
        self.plant(count=20)
        waits = "SELECT count(*) FROM pg_stat_activity WHERE query LIKE 'SELECT WHERE pg_last_wal%'"
        with contextlib.closing(standby.connect(user="postgres")) as admin:
            with concurrent.futures.ThreadPoolExecutor() as pool:
                run = pool.submit(compare, "product shop:product/{id}", server=standby)
                until(lambda: execute(admin, waits), "the wait for replay")
                execute(admin, "SELECT pg_wal_replay_resume()")
                self.assertRegex(run.result()[1], "18 fresh, 2 stale")
            standby.set("primary_conninfo", "")
            until(lambda: not execute(admin, "SELECT count(*) FROM pg_stat_wal_receiver"))
        status, report = compare("product shop:product/{id}", server=standby)
        self.assertEqual((status, "has lost its primary" in report), (2, True))


main()
