"""Django's migrate on a subscriber, and Alembic's autogenerate, by the code of the manual."""
import os
import pathlib
import re
import subprocess
import sys
import tempfile
import unittest

from common import HERE, URL, new_database
from mlctest import main, until

SETTINGS = f"""
SECRET_KEY = "none"
DEFAULT_AUTO_FIELD = "django.db.models.AutoField"
INSTALLED_APPS = ["django.contrib.contenttypes", "django.contrib.auth", "depot", "mlcache.django"]
DATABASES = {{alias: {{"ENGINE": "django.db.backends.postgresql", "NAME": name}}
             for alias, name in (("default", "publisher"), ("cache", "subscriber"))}}
DATABASE_ROUTERS = [SubscriberRouter()]
MLCACHE = {{"URL": "{URL}", "MODELS": ["depot.*"], "DATABASES": ["cache"]}}
"""
MODEL = "from django.db import models\nclass Crate(models.Model):\n    n = models.IntegerField()\n"


def code(page: str, language: str) -> str:
    """The page's last block in that language."""
    text = (HERE.parents[2] / "docs" / page).read_text("utf-8")
    return re.findall(f"```{language}\n(.*?)```", text, re.S)[-1]


class Migrators(unittest.TestCase):
    def test_django_on_a_subscriber(self) -> None:
        publisher, subscriber = new_database("publisher"), new_database("subscriber")
        top = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        (top / "depot").mkdir()
        (top / "depot/__init__.py").touch()
        (top / "settings.py").write_text(code("reference/managed.md", "python") + SETTINGS)

        def manage(*command: str) -> None:
            subprocess.run([sys.executable, "-m", "django", *command, "-v0"], cwd=top, check=True)

        def migrate_publisher(model: str) -> None:
            (top / "depot/models.py").write_text(model)
            manage("makemigrations", "depot")
            manage("migrate")

        migrate_publisher(MODEL)
        publisher("CREATE PUBLICATION cached FOR TABLE depot_crate")
        publisher("SELECT pg_create_logical_replication_slot('cached', 'pgoutput')")
        subprocess.check_output(["sh", "-ec", code("reference/managed.md", "sh")], env={
            **os.environ, "PRIMARY": "publisher", "SUBSCRIBER": "subscriber"})
        subscriber("CREATE SUBSCRIPTION cached CONNECTION 'host={PGHOST} port={PGPORT} "
                   "user={PGUSER} dbname=publisher' PUBLICATION cached "
                   "WITH (create_slot = false, copy_data = false)".format(**os.environ))
        self.addCleanup(subscriber, "DROP SUBSCRIPTION cached")
        manage("migrate", "--database", "cache")
        self.assertEqual(subscriber("SELECT relation::text FROM mlcache.watched"), "depot_crate")
        self.assertEqual(subscriber("SELECT count(*) FROM django_content_type"), 0)

        migrate_publisher(MODEL + "    weight = models.IntegerField(default=0)\n")
        publisher("INSERT INTO depot_crate (n, weight) VALUES (1, 7)")
        until(lambda: subscriber("SELECT apply_error_count FROM pg_stat_subscription_stats"))
        manage("migrate", "--database", "cache")
        until(lambda: subscriber("SELECT weight FROM depot_crate") == 7)

    def test_alembic_leaves_the_extension_alone(self) -> None:
        import sqlalchemy
        from alembic.autogenerate import compare_metadata
        from alembic.migration import MigrationContext

        new_database("alembic", "CREATE EXTENSION mlcache", "CREATE TABLE obsolete ()")
        manual: dict[str, object] = {}
        exec(code("sqlalchemy.md", "python"), manual)
        with sqlalchemy.create_engine("postgresql+psycopg2:///alembic").connect() as connection:
            changes = compare_metadata(MigrationContext.configure(connection, opts={
                "include_schemas": True, "include_name": manual["include_name"]
            }), sqlalchemy.MetaData())
        self.assertEqual([change[1].name for change in changes], ["obsolete"])


main()
