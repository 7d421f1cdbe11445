"""Names every harm that it sees.  Whether a step allows that harm is not its business."""
import json
import os
import re
from collections import Counter
from typing import Any, Callable, Iterable, Iterator

from application import Application
from hosted import HostedWorld
from lockers import check_ledger
from schema import BEHIND, CANARIES, IDS, LATE, LOGINS, PROBE, keys, rows
from waiting import within
from world import World

# A harm has a name, which begins with its number in README.md, and a detail.
Harms = Iterator[tuple[str, str]]

# These findings measure wall time, so a busy machine has them for a while.
SLOWNESS = {"lag", "deletion overdue", "arming ran out", "clock jumped", "slow way back"}
# These say that changes do not reach Redis.
NO_DELIVERY = {"relay down", "server down", "server paused", "primary not followed", "unhealthy"}
# A step has ended this process.
TERMINATED = re.compile(r"\[(\d+)\] .*FATAL: .*due to administrator command")
# A relay ends like this if a step drops the slot that it was about to take.
SLOT_GONE = re.compile(r'\[(\d+)\] .*ERROR: +replication slot "\w+" does not exist')


class Oracle:
    """`patience` is for how long a harm must stay to count as lasting."""

    def __init__(self, world: World, app: Application, patience: float) -> None:
        self.world, self.app, self.patience = world, app, patience
        self.filled_by_app = [table for table in world.rules if world.is_filled_by_app(table)]
        self.guarded = [table for table in world.rules if table not in self.filled_by_app]
        self.log = world.machine.log.open(errors="replace")
        self.terminated: set[str] = set()

    def judge(self) -> Harms:
        """The verdict on a round.  The workers must stand still."""
        world = self.world
        if world.standby:
            world.await_standby()
        world.await_quiet()
        self.app.settle()
        yield from self.missing_keys()
        while self.app.slow_keys:
            world.redis("DEL", self.app.slow_keys.pop())
        yield from self.mirror()
        yield from self.stale(world.rules, "GET")
        if "stock" in world.rules:
            yield from self.lasting(lambda: self.uncached("stock"))
        yield from self.stale(self.guarded, "mget")
        yield from check_ledger(world)
        yield from self.lasting(self.lasting_findings)
        yield from self.lasting(self.leaks)
        yield from self.logged()
        yield from self.refill()
        yield from world.seen.items()
        world.seen.clear()

    def judge_outage(self) -> Harms:
        """During an outage, a change must either reach Redis or be reported as held up."""
        key, = keys("page", [PROBE])
        self.world.redis("SET", key, json.dumps(rows(self.world.sql, "page", [PROBE])[PROBE]))
        self.world.sql(f"UPDATE page SET n = DEFAULT WHERE id = {PROBE}")
        reasons: set[str] = set()

        def is_delivered_or_reported() -> bool:
            reasons.update(NO_DELIVERY & self.findings().keys())
            return bool(reasons) or not self.world.redis("EXISTS", key)

        if not within(self.patience, is_delivered_or_reported):
            yield "1 silent", f"{key} stays stale, and no finding says so"
        elif reasons:
            yield "1 reported", f"{key} may be stale under {reasons}"

    def lasting(self, look: Callable[[], Harms]) -> Harms:
        """Yields those harms that do not go away."""
        if not within(self.patience, lambda: not list(look())):
            yield from look()

    def missing(self, harm: str, names: list[str]) -> Harms:
        if (left := self.world.redis.count(names)) < len(names):
            yield harm, f"{left} of {len(names)} keys are left"

    def lost_logins(self) -> Harms:
        """Also the verdict on each step, since a later one may empty Redis and store them anew."""
        return self.missing("2 login", LOGINS)

    def missing_keys(self) -> Harms:
        yield from self.lost_logins()
        yield from self.missing("2 foreign", self.world.foreign)
        for table in self.world.rules:
            if table not in self.world.prefixes:
                yield from self.missing(f"3 purge {table}", keys(table, CANARIES))

    def mirror(self) -> Harms:
        table = rows(self.world.sql, "price")
        if {id: row for id, row in self.app.mirror.items() if row} != table:
            yield "1 mirror", "it differs from its table, and was told of no gap"
            self.app.mirror = table

    def values(self, table: str, how: str) -> dict[int, Any]:
        """Reads all keys of a table, by a plain GET or by mlcache's mget."""
        if how == "GET":
            texts = self.world.redis.pipeline([("GET", key) for key in keys(table)])
        else:
            texts = self.app.sql("SELECT value FROM mlcache.mget(%s)", keys(table))
        return dict(zip(IDS, texts))

    def stale(self, tables: Iterable[str], how: str) -> Harms:
        for table in tables:
            truth = self.world.true_values(self.world.sql, table)
            for id, text in self.values(table, how).items():
                is_miss = how == "GET" and text is None
                if not is_miss and json.loads(text or "null") != truth.get(id):
                    yield (f"1 {'late' if id in (LATE, BEHIND) else 'stale'} {table}",
                           f"{how} {table}:{id} gives {text}, and the row is {truth.get(id)}")

    def uncached(self, table: str) -> Harms:
        texts = self.values(table, "GET")
        if missing := [id for id in rows(self.world.sql, table) if not texts[id]]:
            yield f"3 uncached {table}", f"Redis lacks the rows {missing}"

    def findings(self) -> dict[str, str]:
        return dict(self.world.admin(
            """SELECT finding, concat(subject, ': ', detail) FROM mlcache.health()
               WHERE severity <> 'info'"""))

    def brief_findings(self) -> Harms:
        for finding, detail in self.findings().items():
            if finding not in SLOWNESS:
                yield f"4 brief {finding}", detail

    def lasting_findings(self) -> Harms:
        for finding, detail in self.findings().items():
            # One slow lookup of a document is reported for a minute.
            if finding != "slow way back":
                yield f"4 lasting {finding}", detail

    def leaks(self) -> Harms:
        world = self.world
        for master in world.redis.masters:
            names = Counter(client["name"] for client in master.client.client_list())
            for name, count in names.items():
                if name.startswith("mlcache:"):
                    yield from self.leaks_of_process(name, count)
        if locks := world.admin(
                "SELECT relation::regclass, mode FROM pg_locks JOIN pg_stat_activity USING (pid) "
                "WHERE backend_type ~ '^mlcache' AND relation > 16383"):
            yield "6 locks", str(locks)
        if (slots := world.primary.sql("SELECT active FROM pg_replication_slots")) != [True]:
            yield "6 slots", f"active: {slots}"
        # mlcache keeps one file for its server, and one for the nodes of a cluster.
        files = [str(file) for pattern in ("data/mlcache/*", "data/pg_replslot/*/*.spill")
                 for file in world.primary.dir.glob(pattern)]
        if len(files) > 1 + ("cluster" in world.kind):
            yield "6 files", str(files)

    @staticmethod
    def leaks_of_process(client_name: str, connections: int) -> Harms:
        """The name ends in a pid.  The manual gives the relay up to three connections."""
        try:
            descriptors = len(os.listdir(f"/proc/{client_name.split(':')[-1]}/fd"))
        except (FileNotFoundError, PermissionError):
            yield "6 connections", f"{client_name} has outlived its process"
            return
        if connections > 3:
            yield "6 connections", f"{connections} of {client_name}"
        if descriptors > 200:
            yield "6 descriptors", f"{descriptors} of {client_name}"

    def logged(self) -> Harms:
        has_dropped_slot, self.world.has_dropped_slot = self.world.has_dropped_slot, False
        for line in self.log:
            if alert := re.search(r'mlcache alert: {"alert":"(.*?)","state":"begin"', line):
                if alert[1] not in SLOWNESS:
                    yield f"4 alert {alert[1]}", line
            elif told := TERMINATED.search(line) or (has_dropped_slot and SLOT_GONE.search(line)):
                self.terminated.add(told[1])
            elif ended := re.search(r'"mlcache [\w ]+" \(PID (\d+)\) exited with', line):
                if ended[1] not in self.terminated:
                    yield "6 exit", line
            elif re.search("PANIC:|TRAP:|terminated by signal|leak|BUG REPORT", line):
                if not any(f"(PID {pid})" in line for pid in self.world.killed):
                    yield "6 crash", line
        self.world.killed.clear()

    def refill(self) -> Harms:
        """Caches every row and login, so that whatever the next steps miss or remove will show."""
        world = self.world
        if world.redis.count(LOGINS + world.foreign) < len(LOGINS + world.foreign):
            world.log_in()
        for table in self.filled_by_app:
            world.redis.pipeline([("DEL", key) for key in keys(table)] + [
                ("SET", f"{table}:{id}", world.spell(row))
                for id, row in world.true_values(world.sql, table).items()])
        for table in self.guarded:
            yield from self.lasting(lambda: self.uncached_after_read(table))

    def uncached_after_read(self, table: str) -> Harms:
        self.values(table, "mget")
        return self.uncached(table)


class HostedOracle(Oracle):
    """Beside a sidecar with a JSON file, the health check takes the place of all findings."""

    world: HostedWorld

    def judge(self) -> Harms:
        """The first check that passes must be right already, and not only once all is quiet."""
        world = self.world
        world.await_health()
        texts = {table: self.values(table, "GET") for table in world.rules}
        for table in world.rules:
            truth = world.true_values(world.sql, table)
            for id, text in texts[table].items():
                # What the application has stored may be waiting for a repeated deletion.
                if text and text == world.spell(row := json.loads(text)) and row != truth.get(id):
                    yield "1 silent", (f"the health check passes, {table}:{id} gives {row}, "
                                       f"and the row is {truth.get(id)}")
        yield from super().judge()

    def findings(self) -> dict[str, str]:
        complaint = self.world.complaint()
        return {"unhealthy": complaint} if complaint else {}

    def brief_findings(self) -> Harms:
        """The health check measures wall time, so it may fail at any moment on a busy machine."""
        yield from ()

    def logged(self) -> Harms:
        return (harm for harm in super().logged() if not harm[0].startswith("4 alert"))
