"""A CDN is told the keys of a purged rule, and is emptied only after a warning."""
import struct
import unittest

from apis import EVERYTHING
from cdns import Cdn
from world import applied, change, configure, is_saved, log, sql, until, warnings

PARTS = ["part:1", "part:2", "part:3"]


class Migrations(Cdn, unittest.TestCase):
    kind = "cloudfront"
    options = {"rate": 600000, "backlog": 50}

    def setUp(self):
        self.define()
        sql("CREATE SCHEMA m; SET search_path = m, public")
        self.addCleanup(sql, "DROP SCHEMA m CASCADE; RESET search_path")
        sql("CREATE TABLE part (id int PRIMARY KEY, n int); INSERT INTO part VALUES (1), (2), (3)")

    def run_(self, statement):
        """Returns the keys that the statement has purged, and its warnings."""
        applied(change(1))
        self.account.calls.clear()
        said = warnings(statement)
        applied(change(1))
        return sorted(set(self.purged()) - {"product:1"}), said

    def assert_lists(self, statement, keys):
        self.assertEqual(self.run_(statement), (keys, ""), statement)

    def assert_empties(self, statement, reason):
        keys, said = self.run_(statement)
        self.assertIn(EVERYTHING, keys)
        self.assertRegex(said, f"(?s)drop everything.*{reason}")
        self.assertEqual(said.count("WARNING"), 1)
        self.assertIn("has dropped everything", log())

    def test_the_life_of_a_table(self):
        for options in ("", ", consistency => 'strong'"):
            attach = f"SELECT mlcache.attach('part', 'part:{{id}}'{options})"
            for statement in (attach, "ALTER TABLE part ADD note text",
                              "ALTER TABLE part RENAME note TO remark",
                              "ALTER TABLE part DROP remark",
                              "SELECT mlcache.detach('part')", attach):
                self.assert_lists(statement, PARTS)
            self.assert_lists("TRUNCATE part", PARTS)
            sql("INSERT INTO part VALUES (1), (2), (3); SELECT mlcache.detach('part')")
        sql("SELECT mlcache.attach('part', 'part:{id}')")
        self.assert_lists("ALTER TABLE part ALTER n SET DEFAULT 1", [])
        self.assert_lists("BEGIN; SAVEPOINT s; TRUNCATE part; ROLLBACK TO s; COMMIT", [])
        self.assert_lists("DROP TABLE part", PARTS)

    def test_keys_that_rows_lose(self):
        sql("SELECT mlcache.attach('part', 'part:{id}')")
        self.assert_lists("DELETE FROM part WHERE id = 3;"
                          "ALTER TABLE part ALTER id TYPE bigint USING id + 6",
                          [*PARTS, "part:7", "part:8"])
        self.assert_lists("TRUNCATE part; INSERT INTO part VALUES (9)",
                          ["part:7", "part:8", "part:9"])

    def test_a_purge_overtakes_no_earlier_change(self):
        configure("mlcache.weak_window", "'999ms'")
        self.addCleanup(configure, "mlcache.weak_window", "DEFAULT")
        for product, consistency in ((1, "eventual"), (2, "weak")):
            sql("SELECT mlcache.attach('part', 'part:{id}', %s)", consistency)
            version = change(1)
            until("a saved position", lambda version=version: is_saved(version))
            self.account.calls.clear()
            configure("mlcache.relay_enabled", "off")
            until("no relay", lambda: not sql("SELECT bool_or(active) FROM pg_replication_slots"))
            for statement in (f"DELETE FROM part WHERE id = {product}", "VACUUM part",
                              "SELECT mlcache.detach('part')"):
                sql(statement)
            configure("mlcache.relay_enabled", "DEFAULT")
            applied(change(1))
            self.assertIn(f"part:{product}", self.purged())

    def test_partitions(self):
        sql("CREATE TABLE lot (id int PRIMARY KEY) PARTITION BY LIST (id)")
        for n in range(1, 6):
            sql(f"CREATE TABLE lot{n} PARTITION OF lot FOR VALUES IN ({n});"
                f"INSERT INTO lot VALUES ({n})")
        sql("SELECT mlcache.attach('lot', 'lot:{id}')")
        sql("CREATE TABLE lot9 PARTITION OF lot FOR VALUES IN (9)")
        self.assert_lists("SET LOCAL mlcache.purge_roster_size = 0; DROP TABLE lot9", [])
        for n, statement in enumerate(("TRUNCATE lot1", "DROP TABLE lot2",
                                       "ALTER TABLE lot DETACH PARTITION lot3",
                                       "ALTER TABLE lot DETACH PARTITION lot4",
                                       "DROP TABLE lot"), 1):
            self.assert_lists(statement, [f"lot:{n}"])

    def test_a_partition_and_more_in_one_transaction(self):
        sql("CREATE TABLE lot (id int PRIMARY KEY) PARTITION BY LIST (id);"
            "CREATE TABLE rest PARTITION OF lot DEFAULT; INSERT INTO lot VALUES (2), (3);"
            "SELECT mlcache.attach('lot', 'lot:{id}', capture => 'trigger')")
        for statement in ("UPDATE lot SET id = id WHERE id = 2; DROP TABLE lot1",
                          "DROP TABLE lot1; UPDATE lot SET id = id WHERE id = 2"):
            sql("CREATE TABLE lot1 PARTITION OF lot FOR VALUES IN (1); INSERT INTO lot VALUES (1)")
            self.assert_lists(statement, ["lot:1", "lot:2", "lot:3"])

    def test_tags_and_loaders(self):
        sql("CREATE FUNCTION twice(int) RETURNS int RETURN 2 * $1")
        self.assert_lists("SELECT mlcache.attach('part', tag => 'größe {id}')",
                          [f"gr%C3%B6%C3%9Fe%20{n}" for n in (1, 2, 3, "{id}")])
        sql("SELECT mlcache.detach('part'); SELECT mlcache.attach('part', 'part:{id}',"
            " loader => 'SELECT m.twice(id) FROM m.part WHERE id = $1')")
        self.assert_lists("CREATE OR REPLACE FUNCTION twice(int) RETURNS int RETURN $1 + $1", PARTS)

    def test_patterns(self):
        sql("SELECT mlcache.attach('part', 'part:{id}', servers => '{redis,edge}');"
            "CREATE TABLE visit (a int, b int, PRIMARY KEY (a, b));"
            "INSERT INTO visit VALUES (1, 2);"
            "SELECT mlcache.attach('visit', 'visit:{a}:{b}', servers => '{redis}')")
        for pattern, keys in (("visit:*", []), ("visit:1:*", []), ("visit:*:2", []),
                              ("part:*", PARTS), ("part:[12]", PARTS[:2]),
                              ("part:3*", ["part:3"]), ("menu:1", ["menu:1"])):
            self.assert_lists(f"SELECT mlcache.invalidate_pattern('{pattern}')", keys)
        for pattern in ("*", "menu:*", "part:list:*", "par*"):
            self.assert_empties(f"SELECT mlcache.invalidate_pattern('{pattern}')", "of no rule")

    def test_what_cannot_be_listed(self):
        sql("CREATE TYPE size AS ENUM ('s'); CREATE TABLE shirt (size size PRIMARY KEY);"
            "INSERT INTO shirt VALUES ('s'); SELECT mlcache.attach('shirt', 'shirt:{size}');"
            "SELECT mlcache.attach('part', 'part:{id}')")
        self.assert_empties("ALTER TYPE size RENAME VALUE 's' TO 'small'", "has had")
        self.assert_empties("SET LOCAL mlcache.purge_roster_size = 0; TRUNCATE shirt",
                            "purge_roster_size")
        self.assert_empties("SELECT mlcache.attach_query('sum:{id}',"
                            " 'SELECT id, n FROM m.part WHERE id = {id}')", "attached queries")
        self.assert_empties("TRUNCATE part", "attached queries")
        self.assert_empties("SELECT mlcache.detach_query('sum:{id}')", "attached queries")
        self.assertIn("prepared", warnings("BEGIN; SELECT mlcache.invalidate_pattern('part:*');"
                                           "PREPARE TRANSACTION 'p'"))
        sql("ROLLBACK PREPARED 'p'")
        self.assertIn("url is new", warnings(
            f"BEGIN; ALTER SERVER edge OPTIONS (SET url '{self.url}2'); ROLLBACK"))

    def test_a_statement_with_too_many_rows(self):
        sql("SELECT mlcache.attach('part', 'part:{id}'); CREATE TABLE plain (id int)")
        self.assert_lists("INSERT INTO plain SELECT generate_series(1, 200)", [])
        for statement in ("INSERT INTO part SELECT generate_series(4, 200)",
                          "UPDATE part SET n = 1; UPDATE part SET n = 2", "DELETE FROM part",
                          "COPY part (id) FROM PROGRAM 'seq 200'"):
            self.assert_empties(statement, "more rows")

    def test_a_large_transaction_with_few_keys(self):
        configure("mlcache.purge_threshold", "10")
        self.addCleanup(configure, "mlcache.purge_threshold", "DEFAULT")
        sql("INSERT INTO part SELECT g, g % 2 FROM generate_series(4, 40) g;"
            "SELECT mlcache.attach('part', 'part:{id}', action => 'update')")
        self.assert_lists("UPDATE part SET n = id % 2", sorted(f"part:{i}" for i in range(1, 41)))
        sql("SELECT mlcache.detach('part');"
            "INSERT INTO part SELECT g, g % 2 FROM generate_series(41, 2000) g;"
            "ALTER TABLE part REPLICA IDENTITY FULL; SELECT mlcache.attach('part', 'half:{n}')")
        self.assertEqual(self.run_("UPDATE part SET n = 1 - n")[0], ["half:0", "half:1"])

    def test_the_warning_comes_before_the_commit(self):
        for statement in ("TRUNCATE product", "ALTER TABLE product ADD note text",
                          "DROP TABLE product"):
            keys, said = self.run_(f"BEGIN; {statement}; ROLLBACK")
            self.assertEqual(keys, [])
            self.assertIn('option "backlog"', said)

    def test_a_forged_list_spares_no_page(self):
        server = sql("SELECT oid FROM pg_foreign_server WHERE srvname = 'edge'")
        head = struct.pack("qIi", 0, server, 0).hex()
        self.assert_empties("SELECT pg_logical_emit_message(true, 'mlcache.listing',"
                            f" decode('{head}', 'hex')), mlcache.invalidate_pattern('*')",
                            "no rule")
