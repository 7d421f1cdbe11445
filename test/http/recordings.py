"""Pages that were made under a recording follow their rows, with nothing declared."""
import unittest
import uuid

from cdns import Cdn
from shop import Gateway, pages, pool
from world import applied, commit, define_edge, sql, stat, until

VOID_ALL = 'DROP COLLATION IF EXISTS plain; CREATE COLLATION plain FROM "C"'


def setUpModule():
    sql(VOID_ALL)
    applied(commit("""CREATE TABLE film (id int PRIMARY KEY, n int);
        INSERT INTO film SELECT generate_series(1, 3), 0;
        CREATE TABLE unwatched AS TABLE film;
        SELECT mlcache.watch('film')"""), "redis")


def tearDownModule():
    applied(commit("DROP TABLE film, unwatched"), "redis")


def record(name, query, page=True):
    """Returns the query's value, and the surrogate keys or None."""
    sql("BEGIN")
    key = sql("SELECT mlcache.begin_recording(%s, page => %s)", name, page)
    value = sql(query)
    ended = sql("SELECT to_json(e) FROM mlcache.end_recording(%s) e", key)
    sql("COMMIT")
    assert ended["fill"] or "unwatched" in query, ended
    return value, ended["surrogate_keys"]


def counter(film):
    return f"SELECT n FROM film WHERE id = {film}"


def change(film):
    return commit("UPDATE film SET n = n + 1 WHERE id = %s", film)


class RecordedPage:
    def __init__(self, query, header="Surrogate-Key", between=" "):
        self.path = f"/recorded/{uuid.uuid4()}"
        self.query, self.header, self.between = query, header, between
        self.made = 0
        pages[self.path] = self

    def send(self, handler):
        value, keys = pool.submit(record, self.path, self.query).result()
        self.made += 1
        handler.answer(200, str(value),
                       {"Cache-Control": "max-age=3600", self.header: self.between.join(keys)}
                       if keys else {"Cache-Control": "no-store"})


class AnyGateway:
    def test_pages_follow_what_they_read(self):
        gateway = Gateway(self.kind)
        self.addCleanup(gateway.kill)
        applied(define_edge(self.kind, gateway.url))
        shown = [RecordedPage(counter(1)), RecordedPage(counter(2), "Cache-Tag", ",")]

        def made_anew():
            before = [page.made for page in shown]
            for page in shown:
                self.assertEqual(gateway.ask(page.path).text, str(sql(page.query)))
            return [page.made > made for page, made in zip(shown, before)]

        until("hits", lambda: not any(made_anew()))
        for film, expected in ((3, [False, False]), (1, [True, False]), (2, [False, True])):
            applied(change(film))
            self.assertEqual(made_anew(), expected, film)
        applied(commit("ALTER TABLE film ALTER n TYPE numeric USING n + 1"))
        self.assertEqual(made_anew(), [True, True])

        declared = gateway.cached(1)
        for statement in (VOID_ALL, "SELECT mlcache.invalidate_tag('#p')"):
            applied(commit(statement))
            self.assertEqual(made_anew(), [True, True])
        self.assertEqual(gateway.page(1), declared)


class Varnish(AnyGateway, unittest.TestCase):
    kind = "varnish"


class Nginx(AnyGateway, unittest.TestCase):
    kind = "nginx"


class AnyCdn(Cdn):
    def test_only_the_keys_of_pages_are_sent(self):
        applied(commit(VOID_ALL))      # The pages of earlier tests go.
        record("a value", counter(1), page=False)
        _, (own, shared) = record("/page", counter(2))
        self.assertRegex(f"{own} {shared}", "^#p:[0-9a-f]{32} #p$")
        self.assertIsNone(record("/other", "SELECT 1 FROM unwatched")[1])
        self.account.calls.clear()

        applied(change(1))
        self.assertEqual(self.purged(), [])
        applied(change(2))
        self.assertEqual(self.purged(), [own])
        applied(commit(VOID_ALL))
        self.assertEqual(set(self.purged()), {own, shared})
        self.assertEqual(stat("errors"), 0)

    def test_more_pages_than_the_backlog_holds_leave_the_pictures(self):
        self.define(backlog=5)
        applied(commit("ALTER SERVER edge OPTIONS (SET repeat_after '1')"))
        for count in (6, 23):
            for number in range(count):
                record(f"/menu/{number}", counter(1))
            self.account.calls.clear()
            applied(commit("UPDATE product SET n = n + 1 WHERE id <= 5;"
                           "UPDATE film SET n = n + 1 WHERE id = 1"))
            until("the repetition", lambda: len(self.purged()) >= 12)
            self.assertEqual(self.purged(),
                             sorted(2 * ["#p", *(f"product:{i}" for i in range(1, 6))]))
        _, (own, _) = record("/menu/0", counter(1))
        applied(change(1))
        self.assertEqual(self.account.calls[-1], [own])


class Fastly(AnyCdn, unittest.TestCase):
    kind = "fastly"


class Cloudflare(AnyCdn, unittest.TestCase):
    kind = "cloudflare"


class CloudFront(AnyCdn, unittest.TestCase):
    kind = "cloudfront"
    options = {"rate": 6000}
