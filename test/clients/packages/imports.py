"""A program with vary loads fewer lines of its client than it did of release 1.2."""
import json
import pathlib
import subprocess
import sys
import threading

import psycopg

import mlcache
from mlctest import PATIENCE, main
from recorded import OPTIONS, URL, Case

# That release loaded all its files, but those of a framework that was not used.
PYTHON, DJANGO, NODE = 5473, 5473 + 1479, 3863
NAME = "SELECT name FROM item WHERE id = 1"
TOLD = f"vary=lambda: 'north', timeout={PATIENCE}, lease={PATIENCE}"


class Imports(Case):
    def assert_fewer(self, most, *command):
        """The command prints its hits and the files that it has loaded."""
        hits, files = json.loads(subprocess.check_output(command, timeout=PATIENCE))
        lines = sum(pathlib.Path(file).read_bytes().count(b"\n") for file in files)
        print(f"{self.id()}: {lines} lines, and {most} in 1.2")
        self.assertEqual(hits, 1)
        self.assertIn(lines, range(1, most))

    def python(self, most, program):
        self.assert_fewer(most, sys.executable, "-c", f"""if True:
            import json, sys, mlcache {program}
            print(json.dumps([cache.stats()["hits"], [each.__file__ for name, each
                              in sys.modules.items() if name.startswith("mlcache")]]))""")

    def test_blocking(self):
        self.python(PYTHON, f"""
            import psycopg
            connection = psycopg.connect(autocommit=True)
            with mlcache.Cache({URL!r}, connection, mlcache.Options({TOLD})) as cache:
                read = cache.memoize()(lambda: connection.execute({NAME!r}).fetchone())
                with mlcache.request(snapshot=True):
                    read(), read()""")

    def test_asyncio(self):
        self.python(PYTHON, f"""
            import asyncio, asyncpg
            async def work():
                async with asyncpg.create_pool(min_size=1) as pool, mlcache.AsyncCache(
                        {URL!r}, pool, mlcache.Options({TOLD})) as cache:
                    @cache.memoize()
                    async def read():
                        return await pool.fetchval({NAME!r})
                    await read(), await read()
                return cache
            cache = asyncio.run(work())""")

    def test_django(self):
        self.python(DJANGO, f"""
            import django.conf, django.db, mlcache.django as cache
            django.conf.settings.configure(
                INSTALLED_APPS=["mlcache.django"], MLCACHE=dict(URL={URL!r}, OPTIONS=dict({TOLD})),
                DATABASES=dict(default=dict(ENGINE="django.db.backends.postgresql",
                                            NAME="postgres")))
            django.setup()
            read = cache.memoize()(lambda: bool(django.db.connection.cursor().execute({NAME!r})))
            read(), read()""")

    def test_node(self):
        self.assert_fewer(NODE, "node", "-e", f"""
            const [{{ Cache }}, Redis, {{ Pool }}] = ['mlcache', 'ioredis', 'pg'].map(require);
            const [redis, pool] = [new Redis({URL.removeprefix("unix://")!r}), new Pool()];
            const cache = new Cache(
              redis, pool, {{ vary: () => 'north', timeout: {PATIENCE}e3, lease: {PATIENCE}e3 }});
            const db = cache.pool();
            const read = cache.memoize(async () => (await db.query({NAME!r})).rows);
            cache.request(async () => {{
              await read(), await read();
              await cache.close(), await redis.quit(), await pool.end();
              const own = path.dirname(require.resolve('mlcache'));
              console.log(JSON.stringify([
                cache.stats().hits, Object.keys(require.cache).filter((f) => f.startsWith(own))]));
            }}, {{ snapshot: true }});""")

    def test_a_child_has_nothing_left_to_import(self):
        subprocess.run([sys.executable, "-c", f"""if True:
            import os, sys, mlcache, psycopg
            Cache = mlcache.Cache
            if os.fork():
                sys.exit(os.wait()[1] != 0)
            before = set(sys.modules)
            connection = psycopg.connect(autocommit=True)
            with Cache({URL!r}, connection, mlcache.Options({TOLD})) as cache:
                assert cache.get_or_load("late", {NAME!r}) == "shoe"
                cache.memoize()(lambda: connection.execute({NAME!r}).fetchone())()
            late = [name for name in set(sys.modules) - before if name.startswith("mlcache")]
            assert not late, late"""], check=True, timeout=PATIENCE)

    def test_what_is_first_used_after_close_starts_no_thread(self):
        cache = mlcache.Cache(URL, self.enterContext(psycopg.connect(autocommit=True)), OPTIONS)
        self.addCleanup(cache.close)
        cache.close()
        before = threading.enumerate()
        for _ in range(3):
            self.assertEqual(cache.get_or_load("late", NAME, near=True), "shoe")
        self.assertEqual(threading.enumerate(), before)


main()
