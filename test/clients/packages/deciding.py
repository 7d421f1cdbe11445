"""A connection decides the key of a function only while the caller holds it.

test/clients/tenancy combines the usual ways to a connection.  These are the rarer ones.
"""
import contextvars
import dataclasses

import psycopg
import psycopg_pool

import mlcache
from mlctest import main
from recorded import OPTIONS, URL, Case

NAME = "SELECT name FROM item WHERE id = 1"
OTHER = "SET search_path = other"
TOLD = dataclasses.replace(OPTIONS, vary=())

chosen = contextvars.ContextVar("connection", default=None)


class Blocking(Case):
    def setUp(self):
        super().setUp()
        self.pool = pool = self.new_pool()
        self.cache = self.enterContext(mlcache.Cache(URL, pool, TOLD))
        chosen.set(pool)

        @self.cache.memoize()
        def name():
            """Reads through the connection or pool that its caller has chosen."""
            if isinstance(chosen.get(), psycopg.Connection):
                return chosen.get().execute(NAME).fetchone()[0]
            with chosen.get().connection() as connection:
                return connection.execute(NAME).fetchone()[0]

        self.name = name

    def new_pool(self, size=2, **options):
        return self.enterContext(psycopg_pool.ConnectionPool(
            min_size=size, kwargs={"autocommit": True}, open=True, **options))

    def as_chosen(self, source):
        context = contextvars.copy_context()
        context.run(chosen.set, source)
        return context


class Idle(Blocking):
    def test_a_connection_in_a_pool_that_is_not_tracked(self):
        with self.new_pool(1, configure=self.cache.track).connection() as connection:
            connection.execute(OTHER)
            with self.outcomes(miss=1, redis=1):
                found = [self.as_chosen(connection).run(self.name) for _ in range(2)]
            self.assertEqual(found, ["other shoe"] * 2)
        with self.outcomes(miss=1, redis=1):
            self.assertEqual([self.name(), self.name()], ["shoe"] * 2)


main()
