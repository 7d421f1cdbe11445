"""The servers of one day, with mlcache set up on them."""
import json
import os
import re
from pathlib import Path
from typing import Any, Callable, Iterable

import schema
from machine import Machine
from postgres import BIN, Postgres, Session
from topologies import Cluster, Redis, Sentinel, Single
from waiting import until

# The profile's deadlines, and the default arming_timeout of a single Redis.
TERMS = "mlctest.deadlines=unseen-loader,silent-master,missing-master,default-term"


def least_rights() -> str:
    """Returns the manual's ACL for PostgreSQL, with the keys of a day in place of its example."""
    line, = re.findall(r"^ACL SETUSER mlcache on >secret (.*)", Path("redis.md").read_text(), re.M)
    return str(line).replace("~product:*", " ".join(
        f"~{table}:*" for table in [*schema.TABLES, "counter", "offer", "quote", "barrier"]))


class World:
    """README.md lists the words of a kind."""

    # The tables of which any change deletes all keys.
    prefixes: list[str] = []

    def __init__(self, machine: Machine, kind: list[str]) -> None:
        self.machine, self.kind = machine, kind
        # The harms that steps and the application have met in this round, with a detail of each.
        self.seen: dict[str, str] = {}
        # Each of these ends a state that lasts for the round.  Other steps may wait for those of
        # the first list, such as an open transaction, and then they end sooner.
        self.transactions: list[Callable[[], object]] = []
        self.outages: list[Callable[[], object]] = []
        self.has_dropped_slot = False       # in this round
        self.killed: set[int] = set()       # the processes that steps have killed in this round

        topology = Cluster if "cluster" in kind else Sentinel if "sentinel" in kind else Single
        self.redis: Redis = topology(
            machine, "aof" in kind, least_rights() if "least" in kind else "~* &* +@all")
        self.foreign = schema.FOREIGN + (schema.CROWD if "large" in kind else [])
        self.log_in()

        bindir = Path(os.environ["MLC_OLD_BINDIR"]) if "old" in kind else BIN
        self.primary = Postgres(machine, bindir, self.settings())
        self.standby: Postgres | None = None
        self.primary.sql("CREATE ROLE app LOGIN; GRANT ALL ON SCHEMA public TO app")
        self.sql = self.session()
        schema.create_tables(self.sql)
        self.rules: dict[str, dict[str, Any]] = {}
        self.set_up_mlcache()
        if "standby" in kind:
            self.clone()

    def settings(self) -> list[str]:
        """The word "without:NAME" takes a safeguard out."""
        skips = [word.removeprefix("without:") + "=skip" for word in self.kind if ":" in word]
        terms = [TERMS] if "terms" in self.kind else []
        return ["mlcache.fault_points=" + ",".join(skips), *terms]

    def set_up_mlcache(self) -> None:
        self.admin(f"""CREATE EXTENSION mlcache;
            CREATE SERVER redis FOREIGN DATA WRAPPER mlcache
                OPTIONS ({self.redis.location}, stream '10000', {os.environ["MLC_TIMEOUTS"]});
            CREATE USER MAPPING FOR PUBLIC SERVER redis
                OPTIONS (username 'mlcache', password 'first');
            GRANT USAGE ON FOREIGN SERVER redis TO app; GRANT mlcache_locker TO app""")
        self.admin(Path("quiesce.sql").read_text())
        self.rules = {table: dict(options) for table, options in schema.RULES.items()}
        self.apply_rules()
        if "old" in self.kind:
            # Release 1.11 leaves such a rule unconfirmed if its sample of the keys is slow.
            self.sql("SELECT mlcache.confirm('page:{id}'), mlcache.confirm('member:{id}')")

    def session(self, user: str = "app") -> Session:
        return Session(lambda: self.primary.dir, user)

    def admin(self, sql: str, *values: object) -> list[Any]:
        """Runs statements as a superuser of the PostgreSQL that has mlcache."""
        return self.primary.sql(sql, *values)

    def note(self, harm: str, detail: object) -> None:
        self.seen.setdefault(harm, str(detail))

    def has_alerted(self, finding: str, subject: str) -> bool:
        alert = f'{{"alert":"{finding}","state":"begin"'
        return any(alert in line and f'"subject":"{subject}"' in line
                   for line in self.machine.log.read_text(errors="replace").splitlines())

    def is_filled_by_app(self, table: str) -> bool:
        return self.rules[table].get("action") == "delete"

    def true_values(self, sql: Session, table: str,
                    ids: Iterable[int] = schema.IDS) -> dict[int, Any]:
        """Returns what the keys of these ids should hold."""
        return schema.rows(sql, table, ids)

    def spell(self, row: Any) -> str:
        """Returns the value that the test stores for a row which nobody is changing."""
        return json.dumps(row)

    def log_in(self) -> None:
        """Stores the keys that belong to no row."""
        self.redis.pipeline([("SET", key, "mine") for key in schema.LOGINS + self.foreign])

    def file_of_rules(self, without: str = "") -> str:
        entries = [{"relation": "counter", "key": "counter:{id}", "ttl": "1 h"}]
        for table, rule in self.rules.items():
            relation = {} if "query" in rule else {"relation": table}
            if table != without:
                entries.append({"key": table + ":{id}", **relation, **rule})
        return json.dumps(entries)

    def apply_rules(self, before: str = "") -> None:
        """Applies all rules, in one transaction with the statements `before`."""
        self.sql(before + "; SELECT mlcache.apply_rules(%s)", self.file_of_rules())

    def clone(self) -> None:
        standby = Postgres(self.machine, self.primary.bindir, self.settings(), self.primary)
        self.await_standby()
        self.standby = standby

    def await_standby(self, position: str = "replay_lsn") -> None:
        lsn, = self.primary.sql("SELECT pg_current_wal_flush_lsn()")
        until("the standby catches up", lambda: self.primary.sql(
            f"SELECT 1 FROM pg_stat_replication WHERE {position} >= %s", lsn))

    def await_quiet(self) -> None:
        """Waits until Redis is armed, and no deletion or purge for earlier commits is pending."""
        if self.standby:
            self.standby.start()        # deletions wait for one that is stopped
        until("Redis is armed", lambda: self.admin(
            "SELECT bool_and(state = 'armed') FROM mlcache.stat_servers") == [True])
        until("the relay comes to rest", lambda: self.admin("SELECT mlctest.quiesce('10 s')"))
