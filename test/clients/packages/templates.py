"""A template string of psycopg 3.3 is recorded like any query.  It needs Python 3.14."""
import contextlib
import sys
import unittest

import psycopg

import mlcache
from mlctest import main
from recorded import OPTIONS, URL, Case
from rig import applied


def name_of(number):
    """The linters do not know that syntax."""
    return eval('t"SELECT name FROM {table:i} WHERE id = {number} % 7"',
                {"number": number, "table": "item"})


@unittest.skipIf(sys.version_info < (3, 14), "this Python has no template strings")
class Templates(Case):
    def test_a_function_follows_what_it_has_read(self):
        for cursors in psycopg.Cursor, psycopg.ClientCursor:
            with contextlib.ExitStack() as stack:
                connection = stack.enter_context(
                    psycopg.connect(autocommit=True, cursor_factory=cursors))
                cache = stack.enter_context(mlcache.Cache(URL, connection, OPTIONS))
                name = cache.memoize()(lambda n: connection.execute(name_of(n)).fetchone()[0])
                for new in "pump", "clog":
                    applied("UPDATE item SET name = %s WHERE id = 1", new)
                    with self.outcomes(cache, miss=1, redis=1):
                        self.assertEqual([name(1), name(1)], [new] * 2)
                applied("UPDATE item SET name = 'sock' WHERE id = 2")
                with self.outcomes(cache, redis=1):
                    name(1)

    async def test_a_coroutine(self):
        connection = await self.enterAsyncContext(await psycopg.AsyncConnection.connect())
        cache = await self.enterAsyncContext(mlcache.AsyncCache(URL, connection, OPTIONS))

        @cache.memoize()
        async def name(number):
            return (await (await connection.execute(name_of(number))).fetchone())[0]

        with self.outcomes(cache, miss=2, redis=2):
            self.assertEqual([await name(n) for n in (1, 2, 1, 2)], ["shoe", "boot"] * 2)


main()
