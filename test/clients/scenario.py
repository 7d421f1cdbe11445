"""What the tests of the clients have in common."""
from mlctest import quiesce


class Rows:
    """The session of a test, self.conn, in which rows change."""

    def sql(self, text, *args):
        with self.conn.cursor() as cursor:
            cursor.execute(text, args)
            return cursor.fetchall() if cursor.description else None

    def applied(self):
        quiesce(self.sql)
