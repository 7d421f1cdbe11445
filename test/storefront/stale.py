"""Walks through the shop in a browser while rows change, and looks for stale pages.

A page is stale if it differs from what this process renders without a cache.  mlcache must
show none.  The same walk must find some with a peer, or it would prove nothing.
"""
import contextlib
import http.client
import os
import re
import subprocess
import sys
import threading
import unittest
from concurrent.futures import ThreadPoolExecutor

from browser import Browser
from django.db import connection
from mlctest import LONG, main

os.environ["SHOP_CACHE"] = "none"
import wsgi  # noqa: E402
from shop.writers import WRITERS  # noqa: E402

PAGES = ["/product/1", "/category/1", "/customer/1"]
BUTTONS = {"save": "Buy", "create": "Review"}


@contextlib.contextmanager
def shop(cache):
    """Starts a shop in a database of its own, and yields its port."""
    subprocess.run(["createdb", cache], check=True)
    connection.close()
    connection.settings_dict["NAME"] = cache
    with subprocess.Popen([sys.executable, wsgi.__file__, "40"], text=True,
                          env={**os.environ, "SHOP_CACHE": cache, "PGDATABASE": cache},
                          stdin=subprocess.PIPE, stdout=subprocess.PIPE) as server:
        yield int(server.stdout.readline())


def truth(path):
    body = wsgi.get(path)[0].decode().partition("<body>")[2]
    return re.sub(r"<[^>]*>", "", body).split()


class Walk:
    def __init__(self, browser, port):
        self.browser = browser
        self.port = port
        self.stale = set()      # the writers after which a page was stale

    def request(self, method, path, body=None):
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.port)) as link:
            link.request(method, path, body, {"Content-Type": "application/x-www-form-urlencoded"})
            response = link.getresponse()
            response.read()
            assert response.status in (200, 302), f"{path}: {response.status}"

    def write(self, writer, product=1):
        self.request("POST", f"/product/{product}/write", "writer=" + writer)

    def open(self, path):
        self.browser.open(f"http://127.0.0.1:{self.port}{path}")

    def judge(self, writer):
        """Returns how many statements the browser's page took."""
        path, words, statements = self.browser.seen()
        if words != truth(path):
            self.stale.add(writer)
        return statements

    def arrive(self):
        self.open("/")
        for link in "Category 1", "Product 1":
            self.browser.click(link)
            self.judge("nobody")

    def change(self, writer):
        """Returns how many statements the product's page took before the change."""
        for path in PAGES * 2:
            self.request("GET", path)
        self.open(PAGES[0])
        statements = self.browser.seen()[2]
        before = truth(PAGES[0])
        if writer in BUTTONS:
            self.browser.click(BUTTONS[writer])
            self.judge(writer)
        else:
            self.write(writer)
        assert truth(PAGES[0]) != before, f"{writer} has changed nothing"
        for path in PAGES:
            self.open(path)
            self.judge(writer)
        return statements

    def crowd(self):
        """All writers run at once beside readers, whose loads race with their commits."""
        done = threading.Event()

        def read(path):
            while not done.is_set():
                self.request("GET", path)

        # The two cascades must not delete the same customer, so one takes another product.
        with ThreadPoolExecutor(len(PAGES) + len(WRITERS)) as pool:
            readers = [pool.submit(read, path) for path in PAGES]
            try:
                list(pool.map(lambda writer: self.write(writer, 1 + 20 * (writer == "cascade")),
                              WRITERS))
            finally:
                done.set()
            for reader in readers:
                reader.result()
        for path in PAGES:
            self.open(path)
            self.judge("all at once")


class StalePages(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.browser = cls.enterClassContext(Browser())

    def walk(self, cache, writers, crowds=0):
        with shop(cache) as port:
            walk = Walk(self.browser, port)
            walk.arrive()
            self.assertEqual({writer: walk.change(writer) for writer in writers},
                             dict.fromkeys(writers, 0), "the page came from the cache")
            for _ in range(crowds):
                walk.crowd()
        return walk.stale

    def test_mlcache_shows_none(self):
        self.assertEqual(self.walk("mlcache", WRITERS, crowds=30 if LONG else 1), set())

    def test_cachalot_misses_psql(self):
        self.assertIn("psql", self.walk("cachalot", WRITERS if LONG else ["psql"]))

    @unittest.skipUnless(LONG, "one peer is enough")
    def test_cacheops_misses_update(self):
        self.assertIn("update", self.walk("cacheops", WRITERS))


if __name__ == "__main__":
    main()
