"""Random statements on the tables of rechecks.sql.  Each has only one right result."""
from __future__ import annotations

import random
import re

TABLES = ["a", "a", "b", "b", "part", "guarded"]
METHODS = "hashjoin mergejoin nestloop seqscan indexscan bitmapscan sort hashagg material".split()
PARALLEL = ["parallel_setup_cost = 0", "parallel_tuple_cost = 0",
            "min_parallel_table_scan_size = 0", "min_parallel_index_scan_size = 0"]
LATE = "record-before-shared-scan"


class Query(random.Random):
    """A statement, and the settings that choose its plan."""

    def __init__(self, name: str, faults: str) -> None:
        super().__init__(name)
        settings = [f"enable_{method} = off" for method in METHODS if self.random() < 0.3]
        settings.append(f"app.me = {self.randrange(20)}")
        if self.random() < 0.2:
            settings.append(f"mlcache.fault_points = '{faults},budget-first-half=skip'")
        if self.random() < 0.2:
            settings += PARALLEL
            leaders = ["parallel_leader_participation = on", "parallel_leader_participation = off",
                       f"mlcache.fault_points = '{faults},{LATE}=wait'"]
            has_worker = self.random() < 0.3
            settings.append(f"max_parallel_workers = {int(has_worker)}")
            if has_worker:
                settings.append(self.choice(leaders))
        if self.random() < 0.02:
            settings += ["jit = on", "jit_above_cost = 0"]
        self.is_generic = self.random() < 0.25
        if self.is_generic:
            settings.append("plan_cache_mode = force_generic_plan")
        self.text = self.select(self.choice([0, 1, 1, 1, 2]))
        if "least_after" in self.text:
            # It runs for each row.  With a worker or JIT each time, a plain read can take minutes.
            settings += ["max_parallel_workers_per_gather = 0", "jit = off"]
        self.settings = "".join(f"SET LOCAL {setting};" for setting in settings)

    def column(self, aliases: str) -> str:
        return f"{self.choice(aliases)}.{self.choice('xyz')}"

    def condition(self, alias: str, depth: int) -> str:
        column, n, m = self.column(alias), self.randrange(40), self.randrange(40)
        if depth and self.random() < 0.4:
            rows = f"FROM {self.choice(TABLES)} s WHERE {self.condition('s', 0)}"
            inner, first = self.column("s"), self.condition(alias, depth - 1)
            return self.choice([
                f"({first} OR {self.condition(alias, depth)})",
                f"({first} AND {self.condition(alias, depth)})", f"NOT ({first})",
                f"({first} OR {column} IN (SELECT {inner} {rows}))",
                f"{column} {self.choice(['IN', 'NOT IN'])} (SELECT {inner} {rows})",
                f"{self.choice(['', 'NOT'])} EXISTS (SELECT {rows} AND {inner} = {column})",
                f"{column} < (SELECT min({inner}) {rows})",
                f"{n} < (SELECT min({inner}) {rows}"
                f" AND {self.column('s')} {'>='[m % 2]} (SELECT {column}))"])
        clock = f"{alias}.ends {self.choice(['>', '<='])} now()"
        # These keys are computed at run time, and passed by reference.
        given = "$1" if self.is_generic else "me()"
        kind = self.choice([f"({given} % 5)::text", f"(SELECT {given} % 5)::text",
                            f"ANY (string_to_array({given} % 5 || ',1', ','))",
                            f"(string_to_array({given} % 5 || ',1', ',')::int[])[1]::text"])
        return self.choice([
            f"{alias}.kind = {kind}", f"{alias}.kind = {kind} AND {clock}", f"{column} = {given}",
            f"{column} < {n}", f"{column} > {n}", f"{column} BETWEEN {n} AND {n + 9}", "true",
            f"{column} IN ({n}, {m}, 7)", f"{column} % 3 = 0", f"{column} < me()",
            f"{alias}.body LIKE '%{n % 10}%'", f"({column} IS NULL OR {column} > 30)",
            f"{alias}.x > {n // 2} AND {alias}.y IN ({n}, {m}, 3, 9, 17, 25, 33)",
            f"{column} < least_after({n})", clock,
            self.choice([f"{clock} AND {alias}.x = {n}", f"{column} < (SELECT unexpired({n}))",
                         f"least_after({column}) < {n}", f"({clock}) = ({column} < {n})"])])

    def source(self, depth: int) -> str:
        if depth > 1 and self.random() < 0.4:
            return f"({self.select(depth - 1)})"
        table = self.choice(TABLES) if self.random() < 0.95 else f"rows_below({self.randrange(40)})"
        x = "x" if self.random() < 0.9 else "CASE WHEN ends > now() THEN x ELSE y END x"
        return f"(SELECT {x}, y, z FROM {table} t WHERE {self.condition('t', 1)})"

    def order(self) -> str:
        keys = self.choice([[1, 2, 3], self.sample([1, 2, 3], 3)])
        ways = ["", "", "DESC", "NULLS FIRST"]
        limit = self.choice(["", "LIMIT 1", "LIMIT 4", "LIMIT 3 OFFSET 2"])
        return f"ORDER BY {', '.join(f'{key} {self.choice(ways)}' for key in keys)} {limit}"

    def select(self, depth: int) -> str:
        """Its columns are x, y and z, and its rows have only one right order."""
        seen, rows = "p", f"{self.source(depth)} p"
        for alias in "qr"[:self.choice([0, 1, 1, 2]) if depth else 0]:
            match = f"{self.column(seen)} = {self.column(alias)}"
            other = f"{self.source(depth)} {alias}"
            rows += self.choice([
                *(f" {kind} JOIN {other} ON {match}" for kind in ("", "", "LEFT", "RIGHT", "FULL")),
                f" LEFT JOIN LATERAL (SELECT * FROM {other} WHERE"
                f" {match.replace('=', self.choice('=<'))} {self.order()}) {alias} ON true"])
            seen += alias
        x, y, z = (self.column(seen) for _ in range(3))
        window = self.choice(["", f"PARTITION BY {y} % 2"])
        plain = f"SELECT {x} x, {y} y, {z} z FROM {rows}"
        return self.choice([
            plain, plain, plain, plain.replace("SELECT", "SELECT DISTINCT", 1),
            f"SELECT {x} x, count(*) y, max({z}) z FROM {rows} GROUP BY 1",
            f"SELECT min({x}) x, max({y}) y, 0 z FROM {rows}",
            f"SELECT {x} x, count(*) OVER ({window}) y, {z} z FROM {rows}",
            f"{plain} UNION ALL {self.source(0)}",
            f"WITH w AS MATERIALIZED ({plain}) SELECT * FROM w"]) + " " + self.order()


class Aggregate(Query):
    """Mostly aggregates, and mostly of the kinds that can be maintained."""

    def condition(self, alias: str, depth: int) -> str:
        while True:
            text = super().condition(alias, depth if self.random() < 0.4 else 0)
            if not re.search(r"now\(|least_after|unexpired", text) or self.random() < 0.05:
                return text

    def aggregate(self, aliases: str) -> str:
        alias, column = self.choice(aliases), self.column(aliases)
        summed = self.choice([column, f"{alias}.price", f"{alias}.price::numeric(9, 2)",
                              f"{column} / 8.0", f"{column} * interval '1 day 1 minute'"])
        call = self.choice([
            "count(*)", f"count({column})", f"sum({summed})", f"sum({summed})", f"avg({summed})",
            f"min({column})", f"max({alias}.body)", f"count(DISTINCT {column} % 7)",
            f"count(DISTINCT {alias}.price)", f"bool_and({column} > 1)"])
        return call if self.random() < 0.7 else f"{call} FILTER (WHERE {self.condition(alias, 0)})"

    def rows(self) -> tuple[str, str]:
        """Returns the aliases of a FROM and WHERE, and those clauses."""
        seen, rows = "p", f"{self.choice(TABLES)} p"
        for alias in "qrv"[:self.choice([0, 0, 1, 1, 2, 3])]:
            table = self.choice(TABLES)
            if self.random() < 0.3:
                table = f"(SELECT * FROM {table} t WHERE {self.condition('t', 0)})"
            kind = self.choice(["LEFT", "RIGHT", "FULL"]) if self.random() < 0.2 else ""
            match = f"{self.column(seen)} = {self.column(alias)}"
            rows += f" {kind} JOIN {table} {alias} ON {match}"
            seen += alias
        return seen, f"FROM {rows} WHERE {self.condition(self.choice(seen), 1)}"

    def select(self, depth: int) -> str:
        if self.random() < 0.2:
            return super().select(min(depth, 1))
        seen, rows = self.rows()
        alias, column = self.choice(seen), self.column(seen)
        key = self.choice([column, f"{column} % 3", f"{alias}.kind"])
        values = ", ".join(f"{self.aggregate(seen)}::text v{n}" for n in range(self.randint(1, 3)))
        groups = f"SELECT {key} k, count(*) n, {values} {rows} GROUP BY 1"
        return self.choice([
            f"SELECT {values} {rows}", f"{groups} ORDER BY 1", f"{groups} ORDER BY 1",
            f"{groups} HAVING count(*) > 1 ORDER BY 2 DESC, 1 LIMIT 5",
            f"SELECT DISTINCT {key}, {self.column(seen)} % 2 {rows} ORDER BY 1, 2",
            f"SELECT {key}, sum(count(*)) OVER (ORDER BY {key}) {rows} GROUP BY 1 ORDER BY 1",
            f"SELECT CASE WHEN count(*) = 1 THEN {alias}.price::text END, {values} {rows}"
            f" GROUP BY {alias}.price ORDER BY {alias}.price",
            f"SELECT avg(n)::text, max(v0), (SELECT count(*) {self.rows()[1]}) FROM ({groups}) g",
            f"WITH g AS ({groups}) SELECT * FROM g WHERE n >= (SELECT avg(n) FROM g) ORDER BY 1",
            f"SELECT g.*, b.id FROM ({groups}) g JOIN b ON b.x = n ORDER BY 1, b.id"])


class OuterJoin(Aggregate):
    """Aggregates over outer joins, whose rows often gain a first partner or lose their last."""

    def match(self, seen: str, alias: str) -> str:
        kept, optional = self.column(seen), self.column(alias)
        equal = f"{kept} = {optional}"
        return self.choice([
            equal, equal, f"{equal} AND {self.condition(alias, 1)}",
            f"{equal} AND {self.condition(self.choice(seen), 1)}",
            f"{equal} AND {self.column(seen)} < {self.column(alias)}",
            f"({equal} OR {self.column(seen)} = {self.column(alias)})",
            f"{kept} BETWEEN {optional} AND {optional} + 1",
            f"nullif({kept} / 2, 3) = nullif({optional} / 2, 5)",
            f"nullif({kept}, 3) IS NOT DISTINCT FROM nullif({optional}, 5)",
            f"{optional} = (SELECT {kept} + {self.column(alias)} % 2)",
            f"{optional} = {self.randrange(40)}"])

    def side(self) -> str:
        table = self.choice(TABLES)
        if self.random() < 0.75:
            return table
        return (f"(SELECT t.x, coalesce(t.y, 1) y, 7 z, t.body, t.ends, t.kind, t.price"
                f" FROM {table} t {self.choice(['', 'JOIN quiet u USING (z)'])}"
                f" WHERE {self.condition('t', 0)})")

    def rows(self) -> tuple[str, str]:
        seen, rows = "p", f"{self.choice(['quiet', self.side()])} p"
        for alias in "qrv"[:self.choice([1, 1, 1, 2, 2, 3])]:
            other, match = f"{self.side()} {alias}", self.match(seen, alias)
            equal = f"{self.column(seen)} = {self.column(alias)}"
            rows = self.choice([
                *[f"{rows} LEFT JOIN {other} ON {match}"] * 6,
                *[f"{other} RIGHT JOIN {rows if seen == 'p' else f'({rows})'} ON {match}"] * 2,
                f"{rows} JOIN {other} ON {equal}", f"{rows} FULL JOIN {other} ON {equal}"])
            seen += alias
        where = self.choice(["true", "true", self.condition(self.choice(seen), 1),
                             f"{self.column(seen[1:])} IS NULL",
                             f"coalesce({self.column(seen[1:])}, 0) < 20"])
        return seen, f"FROM {rows} WHERE {where}"
