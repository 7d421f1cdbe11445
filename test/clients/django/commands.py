"""manage.py check, migrate and test, and a site that lacks a server or the extension."""
import os
import pathlib
import subprocess
import sys
import tempfile
import textwrap
import unittest

import redis
from common import PATIENT, TOLD, TWO_LINES, URL, Session, manage, new_database
from mlctest import main, until

SETTINGS = TWO_LINES + PATIENT + TOLD
WATCHED = "SELECT string_agg(relation::text, ' ' ORDER BY relation::text) FROM mlcache.watched"
SHOP = "shop_book shop_maker shop_product shop_product_tags shop_sample shop_tag"
# Prints what a site answers and how many hits it has had.
SITE = """
from mlcache.django import memoize, stats
from django.test import Client
from shop.models import Maker, Product
for name in "ab":
    Product.objects.create(name=name)
    for _ in range(2):
        print(Product.objects.count(), memoize()(lambda: Maker.objects.count())(),
              Client().get("/plain").content.decode(), end="; ")
print(stats()["hits"] > 0)
"""
ANSWERS = "1 0 a; 1 0 a; 2 0 a,b; 2 0 a,b; "


class Commands(unittest.TestCase):
    def succeeds(self, *arguments, **options):
        done = manage(*arguments, **options)
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)
        return done

    def directory(self, files):
        top = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        for name, text in files.items():
            (top / name).parent.mkdir(exist_ok=True, parents=True)
            (top / name).write_text(textwrap.dedent(text))
        return top

    def test_check_needs_no_server(self):
        nowhere = self.directory({})
        settings = (TWO_LINES.replace(URL, f"unix://{nowhere}/redis") + PATIENT + TOLD
                    + f"DATABASES['default']['HOST'] = '{nowhere}'")
        script = """if True:
            from django.core import checks
            from django.test import override_settings
            print([each.id for each in checks.run_checks()])
            for given in ({}, [], {"MODEL": []}, {"MODELS": "shop.*"}, {"LOAD_ON_PRIMARY": "no"},
                          {"URL": "redis://:secret/@host"}, {"OPTIONS": {"timeuot": 1}},
                          {"OPTIONS": {"user": 7}},
                          {"MODELS": ["shpo.*", "SHOP", "!blog.Draft"], "DATABASES": ["none"]}):
                with override_settings(MLCACHE=given):
                    found = checks.run_checks()
                    assert "secret" not in str(found)
                    print(*sorted(each.id[8:] for each in found), end=", ")"""
        self.assertEqual(self.succeeds("none", settings, "shell", "-v0", "-c", script).stdout,
                         "[]\nW001, " + "E001, " * 7 + "E002 W002 W003, ")

    def test_a_module_that_is_imported_before_the_settings_raises_at_the_first_call(self):
        program = """if True:
            import asyncio, django, unittest
            from mlcache.django import cache_view, memoize
            async def later(_): pass
            calls = [cached(each) for cached in (memoize(), cache_view())
                     for each in (lambda _: None, later)]
            django.setup()
            for call in calls:
                with unittest.TestCase().assertRaisesRegex(TypeError, "tenant and user"):
                    asyncio.run(call(django.http.HttpRequest()))"""
        subprocess.run([sys.executable, "-c", program], check=True, env={
            **os.environ, "PGDATABASE": "none", "MLC_SETTINGS": TWO_LINES + PATIENT})

    def test_migrate_by_a_role_that_may_not_set_up(self):
        sql = new_database("limited", "CREATE ROLE owner LOGIN",
                           "GRANT ALL ON SCHEMA public TO owner")
        settings = SETTINGS + "DATABASES['default']['USER'] = 'owner'\n"
        secret = settings + f"MLCACHE['URL'] = '{URL}?password=it%27s-secret'"
        said = self.succeeds("limited", secret, "migrate", "--run-syncdb").stderr
        self.assertIn("password '...'", said)
        self.assertNotIn("secret", said)
        found = self.succeeds("limited", secret, "check", "--database", "default").stderr
        self.assertRegex(found, r"runs: CREATE EXTENSION .*password '\.\.\.'.*; and 3 more\.")

        site = self.succeeds("limited", settings, "shell", "-v0", "-c", SITE)
        self.assertEqual(site.stdout, ANSWERS + "False\n")
        self.assertEqual(len(site.stderr.splitlines()), 1, site.stderr)
        self.assertIn("extension", site.stderr)

        said = self.succeeds("limited", settings, "migrate").stderr
        for line in said.splitlines():
            if line.startswith("    "):
                sql(line)
        sql("CREATE VIEW shop_offer AS SELECT id, title AS name FROM blog_draft; "
            "ALTER VIEW shop_offer OWNER TO owner; ALTER TABLE shop_tag OWNER TO postgres; "
            "DELETE FROM shop_product")
        done = self.succeeds("limited", settings, "migrate")
        self.assertIn("watches 6 more", done.stdout)
        self.assertIn("    SELECT mlcache.watch('public.shop_tag');", done.stderr)
        found = self.succeeds("limited", settings, "check", "--database", "default").stderr
        self.assertRegex(found, r"W004.*\n.*runs: SELECT mlcache.watch\('public.shop_tag'\);\n")
        self.assertEqual(sql(WATCHED), "blog_draft " + SHOP.replace(" shop_tag", ""))
        sql.applied()
        site = self.succeeds("limited", settings, "shell", "-v0", "-c", SITE)
        self.assertEqual((site.stdout, site.stderr), (ANSWERS + "True\n", ""))

    def test_without_redis(self):
        sql = new_database("laptop")
        settings = SETTINGS + "del MLCACHE['URL']"
        self.assertEqual(self.succeeds("laptop", settings, "migrate", "--run-syncdb").stderr, "")
        self.assertEqual(sql(WATCHED), SHOP)
        site = self.succeeds("laptop", settings, "shell", "-v0", "-c", SITE)
        self.assertEqual((site.stdout, site.stderr), (ANSWERS + "False\n", ""))

        sql("DELETE FROM shop_product")
        sql("ALTER DATABASE laptop SET mlcache.synchronous_apply_timeout = 10")
        settings = SETTINGS.replace(URL, f"unix://{self.directory({})}/redis")
        said = self.succeeds("laptop", settings + "MLCACHE['WATCH'] = ['blog']", "migrate").stderr
        self.assertEqual(said.count("PostgreSQL says: could not connect"), 1, said)
        self.assertNotIn("owner", said)
        # A commit waits only for a relay that has started.
        until(lambda: sql("SELECT last_error FROM mlcache.stat_servers"))
        site = self.succeeds("laptop", settings, "shell", "-v0", "-c", SITE)
        self.assertEqual(site.stdout, ANSWERS + "False\n")
        self.assertEqual(["gave up" in line for line in site.stderr.splitlines()], [True, False])

    def test_an_app_that_reads_its_models_during_the_first_migrate(self):
        new_database("early")
        done = self.succeeds("early", SETTINGS, "shell", "-v0", "-c", """if True:
            from django.apps import apps
            from django.core.management import call_command
            from django.db.models.signals import post_migrate
            from mlcache.django import stats
            from shop.models import Maker
            post_migrate.connect(lambda sender, **_: sender.get_model("Maker").objects.count(),
                                 apps.get_app_config("shop"), weak=False)
            call_command("migrate", run_syncdb=True, verbosity=0)
            Maker.objects.count()
            print(stats()["misses"], "unavailable" in stats()["reasons"])""")
        self.assertEqual((done.stdout, done.stderr), ("1 False\n", ""))

    def test_later_migrations(self):
        sql = new_database("later")
        steps = ['CreateModel("Old", [key]), CreateModel("Gone", [key])',
                 'RenameModel("Old", "Note"), DeleteModel("Gone"), CreateModel("Label", [key]), '
                 'AddField("Note", "labels", models.ManyToManyField("Label")), '
                 'AddField("Note", "text", models.TextField(default="new")), '
                 'RunPython(lambda apps, _: apps.get_model("notes.Note").objects.get())']
        files = {f"notes/migrations/m{number}.py": f"""
            from django.db import migrations, models
            from django.db.migrations import *
            key = "id", models.BigAutoField(primary_key=True)
            class Migration(migrations.Migration):
                dependencies = [("notes", "m0")][:{number}]
                operations = [{step}]""" for number, step in enumerate(steps)}
        top = self.directory({**files, "notes/migrations/__init__.py": "", "notes/models.py": """
            from django.db import models
            class Old(models.Model): pass
            class Gone(models.Model): pass"""})
        settings = (SETTINGS + "INSTALLED_APPS = ['mlcache.django', 'notes']; del ROOT_URLCONF\n"
                    "MLCACHE['MODELS'] = ['notes']\n"
                    f"MLCACHE['URL'] = '{URL.replace('//', '//notes:it%27s%5C@', 1)}'")
        server = redis.Redis.from_url(URL, decode_responses=True)
        server.execute_command("ACL", "SETUSER", "notes", "on", ">it's\\", "~*", "&*", "+@all")
        self.succeeds("later", settings, "migrate", "notes", "m0", cwd=top)
        self.assertEqual(sql(WATCHED), "notes_gone notes_old")
        sql.applied("INSERT INTO notes_old DEFAULT VALUES")
        self.assertIn("notes", [client["user"] for client in server.client_list()])
        (top / "notes/models.py").write_text(textwrap.dedent("""
            from django.db import models
            class Label(models.Model): pass
            class Note(models.Model):
                labels = models.ManyToManyField(Label)
                text = models.TextField()"""))
        self.succeeds("later", settings, "migrate", cwd=top)
        self.assertEqual(sql(WATCHED), "notes_label notes_note notes_note_labels")

    def test_the_test_runner(self):
        """The development database is set up and in use, and the tests run beside it."""
        sql = new_database("runner")
        Session("template1")("CREATE EXTENSION IF NOT EXISTS hstore")
        self.addCleanup(lambda: Session("template1")("DROP EXTENSION hstore"))
        self.succeeds("runner", SETTINGS, "migrate", "--run-syncdb")
        sql.applied("INSERT INTO shop_maker (name) VALUES ('development')")
        self.succeeds("runner", SETTINGS, "shell", "-c",
                      "from shop.models import Maker; Maker.objects.count()")
        top = self.directory({"test_shop.py": """
            from django.test import SimpleTestCase, TestCase, TransactionTestCase
            from mlcache.django import memoize
            from shop.models import Maker
            from shop.views import runs

            @memoize()
            def makers():
                runs.append(1)
                return Maker.objects.count()

            class NoWrites(TestCase):
                def test_first(self):
                    runs.clear()
                    makers()
                    self.assertEqual(self.client.get("/template").context["names"](), "")
                    self.assertEqual(len(runs), 3)
                test_second = test_third = test_first

            class Reads:
                def test_first(self):
                    with self.assertNumQueries(3):
                        self.assertEqual([Maker.objects.count() for _ in range(3)], [0] * 3)
                    Maker.objects.create(name="test")
                    self.assertEqual([Maker.objects.count() for _ in range(3)], [1] * 3)
                test_second = test_first

            class RolledBack(Reads, TestCase): pass
            class Flushed(Reads, TransactionTestCase): pass
            class NoDatabase(SimpleTestCase):
                def test_refused(self):
                    self.assertRaises(AssertionError, Maker.objects.count)
            """})
        for parallel in ["1", "2"] if os.environ.get("MLC_LONG") else ["2"]:
            done = self.succeeds("runner", SETTINGS, "test", "--noinput", "--parallel", parallel,
                                 cwd=top)
            self.assertIn("Ran 8 tests", done.stderr)
            self.assertEqual(sql("SELECT count(*) FROM pg_database WHERE datname ~ '^test_run'"), 0)


main()
