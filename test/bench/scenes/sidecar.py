"""The contestant "sidecar": mlcache-sidecar with the file of rules of the contestant "delete"."""
import os
import re
import shutil
import signal
import subprocess
import time
from pathlib import Path

from mlctest import PATIENCE, quiesce
from servers import BINDIR, SERVERS_USER, Postgres, Server

PROGRAM = BINDIR / "mlcache-sidecar"
OLDEST_POSTGRES = 18


def prepare_primary(primary: Postgres) -> None:
    primary.sql("CREATE ROLE cache LOGIN REPLICATION IN ROLE pg_read_all_data")
    primary.sql("""
        CREATE PUBLICATION mlcache FOR TABLE shop_product, shop_brand, shop_product_tags, shop_tag
            WITH (publish_via_partition_root = true)""", user="shop")


class Sidecar(Server):
    """It follows whichever server takes the shop's writes."""

    def __init__(self, home: Path) -> None:
        super().__init__(home / "sidecar")
        self.rules = home / "rules.json"
        self.environment = {
            **os.environ,
            "MLCACHE_SIDECAR_DIR": str(self.directory),
            "MLCACHE_PRIMARY_URL":
                f"postgres://cache@/shop?host={home}/writable&port={os.environ['PGPORT']}",
            "MLCACHE_REDIS_URL": f"unix://{home}/link",
        }

    def start(self, settings: list[str]) -> None:
        """The settings are lines for postgresql.conf, of which it takes those of mlcache."""
        options = ["--" + re.sub(r"[\s']", "", line) for line in settings
                   if line.startswith("mlcache.")]
        shutil.copy(Path(__file__).with_name("shop") / "rules.json", self.rules)
        self.launch(PROGRAM, self.rules, *options)

    def stop(self) -> None:
        self.end(signal.SIGTERM)

    def command(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run([PROGRAM, *arguments], env=self.environment, user=SERVERS_USER,
                              cwd="/", text=True, capture_output=True, timeout=2 * PATIENCE)

    def sql(self, text: str) -> list[str]:
        """Runs the text in the sidecar's own database, and returns its rows."""
        done = self.command("psql", "-Atc", text)
        if done.returncode:
            raise RuntimeError(f"the sidecar's psql has failed: {done.stderr}")
        return done.stdout.splitlines()

    def findings(self) -> list[str]:
        """Returns the complaint of the health check, if that fails."""
        check = self.command("health")
        return [f"mlcache-sidecar health: {check.stderr.strip()}"] if check.returncode else []

    def settle(self) -> None:
        """Waits for the health check, which covers all earlier commits, and for repeated deletions.

        A sidecar that stays unhealthy is left to the judge, who counts that as its warning.
        """
        give_up = time.monotonic() + PATIENCE
        while self.findings():
            if time.monotonic() > give_up:
                return
            time.sleep(0.5)
        quiesce(self.sql)
