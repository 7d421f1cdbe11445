"""The servers and processes on which one contestant plays one scene."""
import os
import shutil
import signal
import subprocess
import sys
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Iterator

from contestants import NO_CACHE, Contestant, Deployment
from mlctest import quiesce, until
from process import Observations, Process
from servers import BINDIR, Postgres, Redis, make_directory, run_program, stop_process
from sidecar import Sidecar, prepare_primary

# Product 21 does not exist at first.
PAGES = [*(f"product:{n}" for n in range(1, 22)), *(f"category:{n}" for n in range(1, 5)),
         "brand:b1", "brand:b2"]
# Few scenes change what these pages show.
BYSTANDERS = [*(f"product:{n}" for n in range(11, 21)), "category:3", "category:4"]
SESSION_AND_QUEUE = [":1:django.contrib.sessions.cache7fk2", "celery"]


def insert_products(base_price: int) -> str:
    return f"""
        INSERT INTO shop_product (id, name, price, stock, views, category_id, brand_id)
            SELECT n, 'p' || n, {base_price} + n, 10, 0, (n + 4) / 5, (n + 9) / 10
            FROM generate_series(1, 20) n;
        INSERT INTO shop_product_tags (product_id, tag_id)
            SELECT n, (n + 9) / 10 FROM generate_series(1, 20) n"""


def make_template(home: Path, settings: list[str]) -> None:
    """Makes the data directory and the first migration, which each world copies."""
    make_directory(home)
    (home / "migrations").mkdir()
    (home / "migrations/__init__.py").touch()
    (home / "writable").symlink_to("primary")
    postgres = Postgres(home / "primary")
    run_program(BINDIR / "initdb", "-D", postgres.directory, "-U", "postgres", "-A", "trust", "-N",
                "--no-locale", "-E", "UTF8", "--wal-segsize=1")
    postgres.configure("listen_addresses = ''", "fsync = off", "shared_buffers = 32MB",
                       "wal_keep_size = 8MB", *settings)
    if postgres.knows_setting("output_plugin_libraries"):
        postgres.configure("output_plugin_libraries = 'mlcache, pgoutput, wal2json'")
    with ExitStack() as cleanup:
        cleanup.callback(postgres.stop)
        postgres.start()
        postgres.sql("CREATE ROLE shop LOGIN CREATEDB", database="postgres")
        postgres.sql("CREATE DATABASE shop OWNER shop", database="postgres")
        shop = Process(NO_CACHE, Deployment(), home, Observations())
        cleanup.callback(shop.kill)
        shop.run("migrate()")
        assert not shop.seen.errors, shop.seen.errors
        postgres.sql("""
            INSERT INTO shop_category SELECT n, 'c' || n FROM generate_series(1, 5) n;
            INSERT INTO shop_brand (id, slug, name) VALUES (1, 'b1', 'one'), (2, 'b2', 'two');
            INSERT INTO shop_tag VALUES (1, 'new'), (2, 'old'), (3, 'sale');
            """ + insert_products(100))


class World:
    """The shop with a warm cache, and a twin without a cache that shows the true pages.

    A peer has a Redis to itself, without persistence, as cacheops' manual advises.  mlcache
    shares its Redis with a session and a queue, so that Redis has snapshots.
    """

    def __init__(self, contestant: Contestant, home: Path, cleanup: ExitStack) -> None:
        self.contestant = contestant
        self.home = home
        self.cleanup = cleanup
        self.seen = Observations()
        self.foreign_keys: list[str] = []       # They are no pages, and must survive.
        self.has_extension = False
        self.consumer: subprocess.Popen[bytes] | None = None
        self.sidecar: Sidecar | None = None
        self.redis = Redis(home / "redis")
        self.primary = Postgres(home / "primary")
        self.standby = Postgres(home / "standby")
        self.postgres = self.primary            # the one that takes writes
        self.log_offsets: dict[Path, int] = {}

    def open(self, template: Path, settings: list[str]) -> None:
        run_program("cp", "-RP", "--preserve=mode", template, self.home)
        for end in self.redis.crash, self.primary.crash, self.standby.crash, self.stop_consumer:
            self.cleanup.callback(end)
        make_directory(self.redis.directory)
        self.redis.start()
        self.restore_link()
        if self.contestant.name == "sidecar":
            self.primary.configure("wal_level = logical", "max_slot_wal_keep_size = 1GB")
        elif self.contestant.is_mlcache:
            self.primary.configure("wal_level = logical", "shared_preload_libraries = mlcache")
        elif self.contestant.name == "wal2json":
            self.primary.configure("wal_level = logical")
        self.primary.start()

        self.start_release("")
        if self.contestant.name == "sidecar":
            self.start_sidecar(settings)
        elif self.contestant.is_mlcache:
            self.install_extension("shop")
            self.has_extension = True
            self.web.run("manage('migrate')")
            assert not self.seen.errors, self.seen.errors
        elif self.contestant.name == "wal2json":
            self.start_consumer()
        if self.contestant.is_mlcache:
            self.add_foreign_keys(*SESSION_AND_QUEUE)
        self.warm()
        assert not self.stale_pages() and not self.seen.errors, self.seen
        self.seen.warnings.clear()
        self.log_offsets = {log: log.stat().st_size for log in self.home.glob("*.log")}

    # The shop

    def process(self, deployment: Deployment = Deployment()) -> Process:
        process = Process(self.contestant, deployment, self.home, self.seen)
        self.cleanup.callback(process.kill)
        return process

    def start_release(self, release: str) -> None:
        self.web = self.process(Deployment(release))
        self.twin = Process(NO_CACHE, Deployment(release), self.home, Observations())
        self.cleanup.callback(self.twin.kill)

    def reconnect(self) -> None:
        for process in self.web, self.twin:
            process.run("connections.close_all()")

    def sql(self, text: str) -> None:
        """Runs SQL as the shop's role, but outside Django."""
        self.postgres.sql(text, user="shop")

    def stale_pages(self) -> list[str]:
        shown, true = self.web.read(*PAGES), self.twin.read(*PAGES)
        assert len(true) == len(PAGES), self.twin.seen.errors
        return [name for name in shown if shown[name] != true[name]]

    def warm(self) -> None:
        """Reads all pages until none needs PostgreSQL."""
        def all_are_hits() -> bool:
            self.seen.reloaded_pages.clear()
            self.web.read(*PAGES)
            return not self.seen.reloaded_pages

        self.settle()
        until(all_are_hits, "a warm cache")

    # What invalidates from outside the shop

    def install_extension(self, database: str) -> None:
        self.postgres.sql(f"""
            CREATE EXTENSION mlcache;
            CREATE SERVER redis FOREIGN DATA WRAPPER mlcache
                OPTIONS (url 'unix://{self.home}/link');
            GRANT USAGE ON FOREIGN SERVER redis TO shop""", database=database)

    def start_sidecar(self, settings: list[str]) -> None:
        prepare_primary(self.primary)
        self.sidecar = sidecar = Sidecar(self.home)
        self.cleanup.callback(sidecar.stop)
        sidecar.start(settings)
        sidecar.settle()
        assert not sidecar.findings(), sidecar.log.read_text()

    def start_consumer(self) -> None:
        for table in "shop_product", "shop_product_tags", "shop_brand":
            self.sql(f"ALTER TABLE {table} REPLICA IDENTITY FULL")
        with (self.home / "consumer.log").open("w") as log:
            self.consumer = subprocess.Popen(
                [sys.executable, Path(__file__).with_name("consumer.py"), BINDIR / "pg_recvlogical",
                 f"host={self.home}/writable user=postgres dbname=shop", self.home / "link"],
                stderr=log, start_new_session=True)

    def stop_consumer(self) -> None:
        if self.consumer:
            os.killpg(self.consumer.pid, signal.SIGKILL)
            self.consumer.wait()
            self.consumer = None

    def settle(self) -> None:
        """Waits until all invalidations that will ever come have reached Redis."""
        if self.has_extension:
            quiesce(self.postgres.sql)
        elif self.sidecar:
            self.sidecar.settle()
        elif self.consumer:
            self.redis.client.set("fence", "")
            until(self._consumer_is_done, "the consumer", pause=0.1)

    def _consumer_is_done(self) -> bool:
        """The message is sent at each call, since a new slot begins after the earlier ones."""
        self.postgres.sql("SELECT pg_logical_emit_message(true, 'delete', 'fence')")
        statuses = self.postgres.sql("SELECT wal_status FROM pg_replication_slots")
        return "lost" in statuses or not self.redis.client.exists("fence")

    @contextmanager
    def invalidation_stopped(self) -> Iterator[None]:
        """Stops the process that sends invalidations to Redis, unless the shop does that itself."""
        with ExitStack() as stopped:
            if self.has_extension or self.sidecar:
                until(lambda: self._stop_idle_relay(stopped), "an idle relay")
            elif self.consumer:
                stop_process(self.consumer.pid, stopped)
            yield

    def _stop_idle_relay(self, stopped: ExitStack) -> bool:
        """A relay that is stopped at work may hold a lock that the shop's sessions need."""
        sql = (self.sidecar or self.postgres).sql
        idle = """SELECT pid FROM pg_stat_activity
                  WHERE backend_type = 'mlcache relay' AND wait_event_type = 'Extension'"""
        if relays := sql(idle):
            stop_process(int(relays[0]), stopped)
            if sql(idle) == relays:
                return True
            stopped.close()
        return False

    def cut_link(self) -> None:
        """mlcache and the consumer lose their path to Redis, while the shop keeps its own."""
        (self.home / "link").unlink()
        self.redis.client.client_kill_filter(_type="normal")

    def restore_link(self) -> None:
        (self.home / "link").symlink_to(self.redis.socket)

    # The servers

    def add_foreign_keys(self, *keys: str) -> None:
        self.foreign_keys += keys
        self.redis.client.mset(dict.fromkeys(keys, "not a page"))

    def take_snapshot(self) -> None:
        if self.contestant.is_mlcache:
            self.redis.client.save()

    def make_standby(self) -> None:
        self.primary.client("pg_basebackup", "-D", self.standby.directory, "-NR", "-c", "fast")
        for copied in self.standby.directory.glob(".s.PGSQL.*.lock"):
            copied.unlink()

    def start_standby(self) -> None:
        self.make_standby()
        self.standby.start()
        until(lambda: self.standby.sql("SELECT 1 FROM pg_stat_wal_receiver"
                                       " WHERE status = 'streaming'"), "streaming", pause=0.1)

    def promote_standby(self) -> None:
        assert self.standby.sql("SELECT pg_promote()") == [True]
        self.postgres = self.standby
        (self.home / "writable").unlink()
        (self.home / "writable").symlink_to("standby")
        self.reconnect()

    def findings(self) -> list[str]:
        """Returns what mlcache's monitoring warns of just now."""
        if self.sidecar:
            return self.sidecar.findings()
        if self.has_extension:
            return self.postgres.sql(
                "SELECT 'health(): ' || finding FROM mlcache.health() WHERE severity <> 'info'")
        return []

    def new_log_lines(self, name: str) -> list[str]:
        """Returns what a server or the consumer has logged during the scene."""
        log = self.home / f"{name}.log"
        if not log.exists():
            return []
        return log.read_bytes()[self.log_offsets.get(log, 0):].decode().splitlines()

    def remove_data(self) -> None:
        """The logs stay."""
        for server in self.redis, self.primary, self.standby:
            shutil.rmtree(server.directory, ignore_errors=True)
        shutil.rmtree(self.home / "sidecar", ignore_errors=True)
