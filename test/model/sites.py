"""Random histories of sites that all write: the rules of src/writeback/site, and each one left out.

    sites.py [RUNS]

Sites write, seal, pass batches on (twice, too), apply, forget, join from copies and are given
up.  In the end all members must hold the same rows.  Row 0 is only ever added to, by upserts,
and must hold every increment once.  Row 1 is a register: each value that nobody overwrote
knowingly must be in the row or among the conflicts of every founding site.  Output is TAP.
"""
import copy
import random
import sys
from collections import namedtuple

RULES = ["duplicates dropped", "causal order", "hybrid clock", "seal before apply",
         "stamps kept until all have them", "gossip counts when applied", "unseen row wins",
         "unseen assignment wins", "concurrent values joined", "upserts merge", "one base",
         "losers kept", "copy disowns the outbox",
         "departure known to all", "needed batches of the departed"]

Mark = namedtuple("Mark", "stamp origin number value")
Batch = namedtuple("Batch", "origin number vector changes gone")


class Site:
    def __init__(self, name, names, without):
        self.name, self.without = name, without
        self.rows = {1: {"last": 0, "sum": 0, "max": 0}}
        self.records, self.outbox, self.batches, self.gone = {}, {}, {}, {}
        self.vector = dict.fromkeys(names, 0)
        self.acked = dict.fromkeys(names, 0)
        self.conflicts = set()

    def has(self, rule):
        return rule != self.without

    def write(self, key, what, value, now):
        record = self.records.get(key, {})
        top = record.get("row") if what in ("insert", "delete") else record.get(what, {}).get("set")
        entry = self.outbox.setdefault(key, {"existed": key in self.rows, "delta": 0})
        entry[what] = max(now, top.stamp + 1) if top and self.has("hybrid clock") else now
        if what in ("insert", "upsert"):
            self.rows[key] = {"last": value, "sum": value, "max": value}
        elif what == "delete":
            del self.rows[key]
        elif what == "add":
            self.rows[key]["sum"] += value
            entry["delta"] += value
        else:
            self.rows[key][what] = value

    def change_of(self, key, entry):
        row = self.rows.get(key)
        if row is None:
            return ("row", entry["delete"], None) if entry["existed"] else None
        if "insert" in entry or "delete" in entry or (
                "upsert" in entry and not self.has("upserts merge")):
            return "row", max(entry.get(w, 0) for w in ("insert", "upsert", "delete")), dict(row)
        born = entry.get("upsert")
        steps = [(column, verb, entry.get(column, born), row[column])
                 for column, verb in (("last", "set"), ("max", "join")) if born or column in entry]
        if "sum" in entry:
            steps.append(("sum", "set", entry["sum"], row["sum"]))
        else:
            steps += [("sum", "base", born, row["sum"] - entry["delta"])] if born else []
            steps.append(("sum", "add", 0, entry["delta"]))
        return "upsert" if born else "update", 0, steps

    def seal(self):
        changes = {key: change for key, entry in self.outbox.items()
                   if (change := self.change_of(key, entry))}
        self.outbox = {}
        number = self.vector[self.name] + 1
        batch = Batch(self.name, number, {**self.vector, self.name: number}, changes,
                      set(self.gone))
        self.batches[self.name, number] = batch
        rows = {key: dict(row) for key, row in self.rows.items()}
        self.take(batch)
        self.rows = rows

    def take(self, batch):
        for key, change in batch.changes.items():
            self.judge(batch, key, *change)
        self.vector[batch.origin] = max(self.vector[batch.origin], batch.number)
        self.acked[batch.origin] = batch.vector[self.name]
        for name in batch.gone:
            self.give_up(name)

    def give_up(self, name):
        self.gone.setdefault(name, self.vector[self.name] + 1)

    def judge(self, batch, key, kind, stamp, body):
        record = self.records.setdefault(key, {})
        top = record.get("row")
        if kind == "row":
            mark = Mark(stamp, batch.origin, batch.number, None)
            if seen(batch, top) or mark > top:
                record = self.records[key] = {"row": mark}
                self.rows.pop(key, None)
                if body:
                    self.rows[key] = dict(body)
        elif seen(batch, top) or not self.has("unseen row wins"):
            if kind == "upsert":
                self.rows.setdefault(key, {"last": 0, "sum": 0, "max": 0})
            for column, verb, at, value in body if key in self.rows else ():
                self.rows[key][column] = self.step(
                    batch, record.setdefault(column, {}), self.rows[key][column], verb,
                    Mark(at, batch.origin, batch.number, value))
        record["number"] = self.vector[self.name] + 1

    def step(self, batch, cell, value, verb, mark):
        top = cell.get("set")
        if verb == "set":
            wins = seen(batch, top) or mark > top
            if not seen(batch, top) and self.has("losers kept"):
                self.conflicts.add(value if wins else mark.value)
            if not wins:
                return value
            cell.clear()
            cell["set"] = mark
            return mark.value
        if not seen(batch, top) and self.has("unseen assignment wins"):
            return value
        if verb == "join":
            cell["join"] = [m for m in cell.get("join", ()) if not seen(batch, m)] + [mark]
            if not self.has("concurrent values joined"):
                return max(value, mark.value)
            return max(m.value for m in cell["join"])
        if verb == "base" and self.has("one base"):
            old = cell.get("base", Mark(0, 0, 0, 0))
            cell["base"] = max(old, mark)
            return value - old.value + cell["base"].value
        return value + mark.value

    def receive(self, batch):
        if batch.number > self.vector[batch.origin]:
            self.batches[batch.origin, batch.number] = batch
            if not self.has("gossip counts when applied"):
                self.acked[batch.origin] = batch.vector[self.name]
        elif not self.has("duplicates dropped"):
            self.take(batch)

    def next_of(self, origin):
        return self.batches.get((origin, self.vector[origin] + 1))

    def is_needed(self, batch):
        return self.has("needed batches of the departed") and any(
            (other := self.next_of(name)) and other.vector[batch.origin] >= batch.number
            for name in self.vector if name not in self.gone)

    def apply(self, origin):
        batch = self.next_of(origin)
        if not batch:
            return False
        if origin in self.gone and not self.is_needed(batch):
            return False
        if self.has("causal order") and any(
                n > self.vector[name] for name, n in batch.vector.items() if name != origin):
            return False
        if self.outbox and self.has("seal before apply"):
            self.seal()
        self.take(batch)
        return True

    def forget(self):
        floor = min(n for name, n in self.acked.items() if name not in self.gone)
        if self.has("departure known to all"):
            floor = min([floor] + [self.acked[name] for name, n in self.gone.items() if n > floor])
        if not self.has("stamps kept until all have them"):
            floor = self.vector[self.name]
        self.records = {key: r for key, r in self.records.items() if r["number"] > floor}

    def copy_as(self, name):
        twin = copy.deepcopy(self, {id(self.batches): dict(self.batches)})
        twin.name, twin.outbox, twin.acked = name, {}, dict.fromkeys(self.acked, 0)
        twin.gone = dict.fromkeys(self.gone, 1)
        for record in twin.records.values():
            record["number"] = 1
        for key, entry in self.outbox.items() if self.has("copy disowns the outbox") else ():
            if not entry["existed"]:
                twin.rows.pop(key, None)
            elif key in twin.rows:
                twin.rows[key]["sum"] -= entry["delta"]
        return twin


def seen(batch, mark):
    return mark is None or batch.vector[mark.origin] >= mark.number


def holds(seed, without):
    dice = random.Random(seed)
    names = range(dice.choice([3, 3, 5]))
    story = dice.choice(["plain", "join", "leave"])
    sites = [Site(name, names, without) for name in (names[:-1] if story == "join" else names)]
    founders = sites[:]
    skew = [dice.choice([0, 0, 90]) for _ in names]
    added, written, overwritten = 0, set(), set()
    turn, end = dice.randrange(20, 150), dice.randrange(20, 150)
    for now in range(1, turn + end):
        site, other = dice.sample(sites, 2)
        if now == turn and story == "join":
            sites.append(site.copy_as(names[-1]))
        if now == turn and story == "leave":
            sites[0].give_up(names[-1])
        act, key = dice.random(), dice.randrange(4)
        time = now + skew[site.name]
        if act < .3 and key == 0:
            if key not in site.rows:
                site.write(key, "upsert", -1000, time)
            site.write(key, "add", 1, time)
            added += 1
        elif act < .3 and key == 1:
            overwritten.add(site.rows[key]["last"])
            written.add(now)
            site.write(key, "last", now, time)
        elif act < .3:
            verbs = ["add", "add", "sum", "last", "max", "max", "delete"]
            what = dice.choice(verbs if key in site.rows else ["insert", "upsert"])
            site.write(key, what, -dice.randrange(1, 999), time)
        elif act < .5:
            site.seal()
        elif act < .75:
            for batch in other.batches.values():
                site.receive(batch)
        else:
            while site.apply(other.name):
                site.forget()
        site.forget()
    members = sites[:-1] if story == "leave" else sites
    for site in members:
        site.seal()
    for site in members:
        for other in members:
            site.batches.update(other.batches)
    for _ in range(2):
        for site in members:
            while any(site.apply(name) for name in names):
                pass
            site.seal()
            for other in members:
                other.batches.update(site.batches)
    if any(site.rows != sites[0].rows for site in members):
        return False
    return story == "leave" or all(
        (not added or site.rows[0]["sum"] == added - 1000)
        and written - overwritten <= site.conflicts | {site.rows[1]["last"]} for site in founders)


def main():
    runs = int(sys.argv[1]) if sys.argv[1:] else 200
    broken = next((seed for seed in range(runs) if not holds(seed, None)), None)
    results = [(broken is None, f"{runs} histories hold (first that does not: {broken})")]
    for rule in RULES:
        broken = next((seed for seed in range(1000)
                       if not holds(seed, rule) and holds(seed, None)), None)
        results.append((broken is not None, f"without '{rule}' history {broken} fails"))
    print(f"1..{len(results)}")
    for number, (good, what) in enumerate(results, 1):
        print("ok" if good else "not ok", number, "-", what)
    return 0 if all(good for good, _ in results) else 1


if __name__ == "__main__":
    sys.exit(main())
