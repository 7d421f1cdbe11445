"""What the tests of the clients have in common."""
from mlctest import PATIENCE


class Rows:
    """The session of a test, self.conn, in which rows change."""

    def sql(self, text, *args):
        with self.conn.cursor() as cursor:
            cursor.execute(text, args)
            return cursor.fetchall() if cursor.description else None

    def applied(self):
        """Everything committed so far has reached Redis."""
        version = self.sql("SELECT mlcache.last_commit_version()")[0][0]
        self.assertTrue(self.sql("SELECT mlcache.wait_applied(%s, %s)", version, f"{PATIENCE} s")[0][0])
