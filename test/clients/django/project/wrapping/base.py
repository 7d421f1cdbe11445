"""A backend that wraps the driver's cursors, and chooses a schema before each statement."""
from django.db.backends.postgresql import base


class Cursor:
    def __init__(self, db, cursor):
        self.db, self.plain = db, cursor

    def __getattr__(self, name):
        return getattr(self.plain, name)

    def __iter__(self):
        return iter(self.plain)

    def execute(self, *args):
        self.plain.execute(f"SET search_path = {self.db.schema_name}, public")
        return self.plain.execute(*args)


class DatabaseWrapper(base.DatabaseWrapper):
    schema_name = "public"

    def create_cursor(self, name=None):
        return Cursor(self, super().create_cursor(name))
