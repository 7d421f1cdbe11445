"""The parts of the client that are imported when they are first used."""
import pathlib
import subprocess
import sys
import tempfile
import threading

import psycopg

import mlcache
from mlctest import PATIENCE, main
from recorded import OPTIONS, SPELLED, URL, Case
from rig import HERE

NAME = "SELECT name FROM item WHERE id = 1"


class Imports(Case):
    def test_a_child_has_nothing_left_to_import(self):
        subprocess.run([sys.executable, "-c", f"""if True:
            import os, sys, mlcache, psycopg
            Cache = mlcache.Cache
            if os.fork():
                sys.exit(os.wait()[1] != 0)
            before = set(sys.modules)
            connection = psycopg.connect(autocommit=True)
            with Cache({URL!r}, connection, mlcache.Options({SPELLED}, vary=lambda: 1)) as cache:
                assert cache.get_or_load("late", {NAME!r}) == "shoe"
                cache.memoize()(lambda: connection.execute({NAME!r}).fetchone())()
            late = [name for name in set(sys.modules) - before if name.startswith("mlcache")]
            assert not late, late"""], check=True, timeout=PATIENCE)

    def test_the_top_of_a_built_checkout_gives_the_client(self):
        top = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        for name in "Makefile", "mlcache.control", "clients":
            (top / name).symlink_to(HERE.parents[2] / name)
        (top / "mlcache.so").touch()
        subprocess.run(["make", "--silent", "mlcache"], cwd=top, check=True)
        subprocess.run([sys.executable, "-Bc", "from mlcache import Cache"], cwd=top, check=True)

    def test_what_is_first_used_after_close_starts_no_thread(self):
        cache = mlcache.Cache(URL, self.enterContext(psycopg.connect(autocommit=True)), OPTIONS)
        self.addCleanup(cache.close)
        cache.close()
        before = threading.enumerate()
        for _ in range(3):
            self.assertEqual(cache.get_or_load("late", NAME, near=True), "shoe")
        self.assertEqual(threading.enumerate(), before)


main()
