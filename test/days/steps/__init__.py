"""What can happen to a deployment.  Importing a module adds its steps to STEPS."""
from step import STEPS

from . import (audits, deploys, hosted, keys, locks, migrations, neighbors, on_postgres, on_redis,
               plants, writes)

__all__ = ["STEPS", "audits", "deploys", "hosted", "keys", "locks", "migrations", "neighbors",
           "on_postgres", "on_redis", "plants", "writes"]
