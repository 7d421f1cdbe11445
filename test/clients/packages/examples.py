"""Runs the code that the manual and the READMEs show for the clients, in the current directory."""
import http.client
import json
import os
import pathlib
import re
import subprocess
import sys
import unittest

from mlctest import MANUAL_TOP, PATIENCE, TIMEOUTS, main, until
from rig import HERE, REDIS, Wire, applied, sql

TOP = HERE.parents[2]
WIRE = Wire()
REFERENCE = "docs/reference/clients.md"

# What surrounds the manual's lines.  Each server prints the port that it was given.
DJANGO = """
from django.core.servers.basehttp import ThreadedWSGIServer, WSGIRequestHandler
from shop.wsgi import application
server = ThreadedWSGIServer(("127.0.0.1", 0), WSGIRequestHandler)
server.set_app(application)
print(server.server_port, flush=True)
server.serve_forever()
"""
EXPRESS = """
const server = app.listen(0, '127.0.0.1', () => console.log(`${server.address().port}`));
"""
RAILS = """
%w[logger rails active_record/railtie action_controller/railtie redis webrick].each { require _1 }
ENV["DATABASE_URL"] = "postgresql:///shop"
class Shop < Rails::Application
  config.eager_load = false
  config.logger = Logger.new($stderr)
  config.log_level = :error
end
Shop.initialize!
Shop.routes.draw { resources :items }
class Item < ActiveRecord::Base; end
load "./items_controller.rb"
Rack::Handler::WEBrick.run(Rails.application, Host: "127.0.0.1", Port: 0, AccessLog: []) do |server|
  puts server.config[:Port]
  $stdout.flush
end
"""


def code(heading, page="docs/clients.md", language=r"\w+"):
    """The first block of code under a heading, with our Redis in place of the usual one."""
    language, text = re.search(f"# {heading}\n.*?```({language})\n(.*?)```",
                               (MANUAL_TOP / page).read_text("utf-8"), re.S).groups()
    return text.replace("redis://127.0.0.1:6379",
                        WIRE.path if language == "js" else "unix://" + WIRE.path)


def output(*command):
    return subprocess.check_output(command, text=True, timeout=PATIENCE)


class Examples(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        sql("CREATE EXTENSION mlcache; CREATE SERVER redis FOREIGN DATA WRAPPER mlcache "
            f"OPTIONS (url '{os.environ['MLC_REDIS_URL']}', {TIMEOUTS})")
        for statement in (code("Install") + code("Merging", REFERENCE)).strip().split(";\n"):
            sql(statement)

    def setUp(self):
        applied("UPDATE item SET name = 'shoe'")

    def serves_items(self, *command):
        server = self.enterContext(subprocess.Popen(command, stdout=subprocess.PIPE))
        self.addCleanup(server.kill)
        port = int(server.stdout.readline())

        def get(number):
            connection = http.client.HTTPConnection("127.0.0.1", port, timeout=PATIENCE)
            self.addCleanup(connection.close)
            connection.request("GET", f"/items/{number}")
            response = connection.getresponse()
            return response.status, json.load(response)

        self.assertEqual(get(7), (404, None))
        self.assertEqual(get(42), (200, {"id": 42, "name": "shoe"}))
        until(lambda: get(42) and REDIS.set("item:42", '"from Redis"', xx=True)
              and get(42)[1] == "from Redis")
        applied("UPDATE item SET name = 'boot'")
        self.assertEqual(get(42)[1]["name"], "boot")
        with WIRE.cut():
            applied("UPDATE item SET name = 'clog'")
            self.assertEqual(get(42)[1]["name"], "clog")

    def test_django(self):
        output(sys.executable, "-m", "django", "startproject", "shop", ".")
        pathlib.Path("shop/urls.py").write_text(code("In Django", REFERENCE))
        with open("shop/settings.py", "a") as settings:
            print("DATABASES =", {"default": {"ENGINE": "django.db.backends.postgresql",
                                              "NAME": "shop", "ATOMIC_REQUESTS": True}},
                  file=settings)
        self.serves_items(sys.executable, "-c", DJANGO)

    def test_the_app_for_django_is_installed(self):
        pathlib.Path("two_lines.py").write_text(
            "INSTALLED_APPS = []\n" + code("Django", "docs/django.md"))
        found = subprocess.run([sys.executable, "-m", "django", "check", "--settings=two_lines"],
                               text=True, capture_output=True, timeout=PATIENCE)
        self.assertIn("(mlcache.W002) The pattern 'shop.*'", found.stderr)

    def test_express(self):
        self.serves_items("node", "-e", code("Express") + EXPRESS)

    def test_rails(self):
        pathlib.Path("items_controller.rb").write_text(code("Rails"))
        pathlib.Path("application.rb").write_text(RAILS)
        self.serves_items("/usr/bin/ruby", "application.rb")

    def test_the_readmes(self):
        for name, *command in (("Python", sys.executable, "-c"),
                               ("Node", "node", "--input-type=module", "-e")):
            program = code(f"mlcache for {name}", f"clients/{name.lower()}/README.md")
            self.assertEqual(output(*command, program), '{"id":42,"name":"shoe"}\n1\n')

    def test_the_calls(self):
        patient = ", connection, mlcache.Options(timeout=60))"
        printed = output(sys.executable, "-c", "\n".join([
            code("Read a row").replace(", connection)", patient),
            *map(code, ["Check that it works", "Reading your own writes", "The near cache"]),
            *(code(heading, REFERENCE, "python") for heading in ("Locks", "Merging")),
            code("Holding strong keys", "docs/reference/near-caches.md", "python")]))
        self.assertEqual(printed, """{"id":42,"name":"shoe"}\n1\n{'miss': 2, 'redis': 1}\n""")
        self.assertEqual(sql("SELECT name FROM item"), "sandal")

    def test_the_mirror(self):
        def is_true():
            rows = sql("SELECT json_object_agg('mirror:gadget:' || id, "
                       "json_build_object('id', id::text, 'name', name, "
                       "'added', '1970-01-01T00:00:00+00:00')) FROM gadget")
            return {name: REDIS.hgetall(name) for name in REDIS.keys("mirror:*")} == (rows or {})

        sql("CREATE TABLE gadget (id int PRIMARY KEY, name text, "
            "added timestamptz DEFAULT 'epoch');"
            "INSERT INTO gadget VALUES (1, 'a')")
        applied("SELECT mlcache.attach('gadget', 'gadget:{id}', action => 'update')")
        program = code("Keep a mirror", "docs/events.md")
        command = ["env", "PGTZ=Europe/Berlin", sys.executable, "-c", program]
        self.addCleanup(self.enterContext(subprocess.Popen(command)).kill)
        for change in ("SELECT", "INSERT INTO gadget VALUES (2, repeat('long', 99999))",
                       "UPDATE gadget SET id = -id", "DELETE FROM gadget WHERE id = -1",
                       "TRUNCATE gadget", "INSERT INTO gadget VALUES (3, 'c')"):
            sql(change)
            until(is_true, change)

    def test_the_manifests_agree(self):
        version = json.loads((TOP / "META.json").read_text())["version"]
        node = json.loads((TOP / "clients/node/package.json").read_text())
        top = json.loads((TOP / "package.json").read_text().replace("clients/node/", ""))
        del top["//"]
        self.assertEqual(top, node)
        self.assertEqual(node["version"], version)
        self.assertIn(f'version = "{version}"', (TOP / "clients/python/pyproject.toml").read_text())
        self.assertTrue((TOP / "debian/changelog").read_text().startswith(f"mlcache ({version}-"))


main()
