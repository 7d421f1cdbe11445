"""An application that reads through mlcache, and the gateways in front of it."""
import os
import re
import signal
import socket
import subprocess
import uuid
import zlib
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from http.client import HTTPConnection
from urllib.request import urlopen

import psycopg2

from mlctest import PATIENCE
from world import Handler, serve, sql, until

pool = ThreadPoolExecutor(3)
pages = {}
hooks = {}      # What to do once, by product, between reading it and answering.


def read(product):
    query = f"SELECT mlcache.get('product:{product}')::json->>'n'"
    try:
        return sql(query)
    except psycopg2.Error:      # PostgreSQL was killed since this connection was used.
        return until("PostgreSQL", lambda: sql(query))


class Page:
    """A page that a test makes up.  It has an ETag, and counts how it is asked for."""

    def __init__(self, *headers, body="", max_age=3600):
        self.path = f"/page/{uuid.uuid4()}"
        self.headers, self.body, self.max_age = list(headers), body, max_age
        self.made = self.revalidated = 0
        self.status = lambda request: 200
        pages[self.path] = self

    def send(self, handler):
        etag = f'"{zlib.crc32(self.body.encode())}"'
        headers = [("ETag", etag), ("Cache-Control", f"max-age={self.max_age}"),
                   ("Content-Type", "text/html"), *self.headers]
        if handler.headers["If-None-Match"] == etag:
            self.revalidated += 1
            return handler.answer(304, "", headers)
        self.made += 1
        return handler.answer(self.status(handler), self.body, headers)


class Shop(Handler):
    def do_GET(self):
        if page := pages.get(self.path.partition("?")[0]):
            return page.send(self)
        product = int(self.path[1:])
        n = pool.submit(read, product).result()
        hooks.pop(product, lambda: None)()
        name, between = [("xkey", " "), ("Surrogate-Key", " "), ("Cache-Tag", ",")][product % 3]
        self.answer(200, f"{n} {uuid.uuid4()}", {
            "Cache-Control": "max-age=3600, stale-while-revalidate=3600",
            name: f"product:{product}{between}gr%C3%BCn%20{product % 2}"})

    def do_PURGE(self):
        self.answer(200, "an application that takes any method")


SHOP = serve(Shop).server_port


def from_manual(language):
    with open("http.md", encoding="utf-8") as file:
        text = re.search(f"```{language}\n(.*?)```", file.read(), re.S)[1]
    return re.sub("/etc/(varnish|nginx)|/var/cache", os.getcwd(), text)


class Gateway:
    """Set up by the manual; "edit" changes the manual's text."""

    def __init__(self, kind, backend=SHOP, edit=str):
        with socket.create_server(("127.0.0.1", 0)) as free:
            self.port = free.getsockname()[1]
        self.kind, self.backend = kind, backend
        self.address = f"127.0.0.1:{self.port}"
        self.url = f"http://{self.address}/mlcache"
        self.home = os.path.abspath(f"{kind}{self.port}")
        self.configure(edit)
        self.start()

    def configure(self, edit):
        path = f"{self.home}.conf"
        text, self.command = getattr(self, self.kind)(path, edit)
        with open(path, "w", encoding="utf-8") as file:
            file.write(text)
        return path

    def varnish(self, path, edit):
        return (f'vcl 4.1; backend shop {{ .host = "127.0.0.1:{self.backend}"; }}\n'
                + edit(from_manual("vcl")),
                ["varnishd", "-F", "-j", "none", "-T", "127.0.0.1:0", "-a", self.address,
                 "-f", path, "-n", self.home, "-p", "thread_pool_min=10"])

    def nginx(self, path, edit):
        site = from_manual("nginx").replace(":8000", f":{self.backend}")
        site = site.replace("listen 80", f"listen {self.address}")
        site = edit(site.replace("/nginx keys_zone", f"/nginx{self.port} keys_zone"))
        places = "".join(f"{use}_temp_path {os.getcwd()}/{use};"
                         for use in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
        return (f"include /etc/nginx/modules-enabled/*.conf; daemon off; pid {path}.pid;"
                f"worker_processes 2; events {{}} http {{ access_log off; {places} {site} }}",
                ["nginx", "-e", "stderr", "-c", path])

    def load_vcl(self, edit):
        name = f"vcl{uuid.uuid4().hex}"
        for command in (["vcl.load", name, self.configure(edit)], ["vcl.use", name]):
            self.varnishadm(*command)

    def set_health(self, health):
        self.varnishadm("backend.set_health", "shop", health)

    def varnishadm(self, *command):
        subprocess.run(["varnishadm", "-t", "90", "-n", self.home, *command],
                       check=True, stdout=subprocess.DEVNULL)

    def workers(self):
        found = subprocess.run(["pgrep", "-P", str(self.process.pid)], stdout=subprocess.PIPE)
        assert found.returncode in (0, 1)   # 1: there is none just now
        return set(found.stdout.split())

    def reload(self, edit, staying=0):
        """Returns when no more than so many of nginx's old processes are left."""
        old = self.workers()
        self.configure(edit)
        self.process.send_signal(signal.SIGHUP)
        until("the reload", lambda: len(old & self.workers()) <= staying)

    def start(self):
        self.process = subprocess.Popen(self.command)
        until("the gateway", lambda: self.page(1))

    def signal(self, number):
        for each in [self.process.pid, *map(int, self.workers())]:
            try:
                os.kill(each, number)
            except ProcessLookupError:
                pass            # It has gone with its parent.

    def listens(self):
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", int(self.address.split(":")[1]))) == 0

    def kill(self):
        self.signal(signal.SIGKILL)
        self.process.wait()
        until("the end of the gateway", lambda: not self.listens())

    def ask(self, path, method="GET", headers=None):
        with closing(HTTPConnection(self.address, timeout=PATIENCE)) as connection:
            connection.request(method, path, headers=headers or {})
            response = connection.getresponse()
            response.text = response.read().decode()
            # nginx stores a page after it has sent it, and until then its other worker misses.
            if self.kind == "nginx" and connection.sock:
                with suppress(OSError):     # It may have closed already.
                    connection.sock.shutdown(socket.SHUT_WR)
                    connection.sock.recv(1)
        return response

    def page(self, product):
        """Returns the product's counter, and a word that differs each time the page is made."""
        with urlopen(f"http://{self.address}/{product}", timeout=PATIENCE) as response:
            n, made = response.read().split()
        return int(n), made

    def cached(self, product):
        return until("a hit", lambda: (page := self.page(product)) == self.page(product) and page)
