"""A backend with a pool of its own, which lends two connections in turn."""
from django.db.backends.postgresql import base

idle = []


class DatabaseWrapper(base.DatabaseWrapper):
    def get_new_connection(self, parameters):
        return idle.pop(0) if len(idle) > 1 else super().get_new_connection(parameters)

    def _close(self):
        idle.append(self.connection)
