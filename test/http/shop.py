"""An application that reads through mlcache, and the gateways in front of it."""
import os
import re
import signal
import socket
import subprocess
import uuid
from concurrent.futures import ThreadPoolExecutor
from urllib.request import urlopen

import psycopg2

from world import Handler, serve, sql, until

pool = ThreadPoolExecutor(3)
hooks = {}      # What to do once, by product, between reading it and answering.


def read(product):
    query = f"SELECT mlcache.get('product:{product}')::json->>'n'"
    try:
        return sql(query)
    except psycopg2.Error:      # PostgreSQL was killed since this connection was used.
        return until("PostgreSQL", lambda: sql(query))


class Shop(Handler):
    def do_GET(self):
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
    def __init__(self, kind):
        with socket.create_server(("127.0.0.1", 0)) as free:
            self.address = f"127.0.0.1:{free.getsockname()[1]}"
        self.url = f"http://{self.address}/mlcache"
        path = os.path.abspath(f"{kind}.conf")
        text, self.command = getattr(self, kind)(path)
        with open(path, "w", encoding="utf-8") as file:
            file.write(text)
        self.start()

    def varnish(self, path):
        return (f'vcl 4.1; backend shop {{ .host = "127.0.0.1:{SHOP}"; }}\n' + from_manual("vcl"),
                ["varnishd", "-F", "-j", "none", "-T", "none", "-a", self.address, "-f", path,
                 "-n", os.path.abspath("varnish"), "-p", "thread_pool_min=10"])

    def nginx(self, path):
        site = from_manual("nginx").replace(":8000", f":{SHOP}")
        site = site.replace("listen 80", f"listen {self.address}")
        places = "".join(f"{use}_temp_path {os.getcwd()}/{use};"
                         for use in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
        return (f"include /etc/nginx/modules-enabled/*.conf; daemon off; pid {path}.pid;"
                f"worker_processes 2; events {{}} http {{ access_log off; {places} {site} }}",
                ["nginx", "-e", "stderr", "-c", path])

    def start(self):
        self.process = subprocess.Popen(self.command)
        until("the gateway", lambda: self.page(1))

    def signal(self, number):
        pid = self.process.pid
        children = subprocess.check_output(["pgrep", "-P", str(pid)]).split()
        for each in [pid, *map(int, children)]:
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

    def page(self, product):
        """Returns the product's counter, and a word that differs each time the page is made."""
        with urlopen(f"http://{self.address}/{product}", timeout=90) as response:
            n, made = response.read().split()
        return int(n), made

    def cached(self, product):
        return until("a hit", lambda: (page := self.page(product)) == self.page(product) and page)
