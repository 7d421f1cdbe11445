"""What a load of the result cache costs beside a plain run, by the CPU time of one session."""
import statistics
from typing import Any

from harness import REPETITIONS, Database
from rechecks import cpu

SCHEMA = """
CREATE TABLE team AS SELECT n AS id, n % 7 AS region FROM generate_series(0, 499) n;
ALTER TABLE team ADD PRIMARY KEY (id);
CREATE TABLE task AS SELECT n AS id, n % 500 AS team, n % 100 AS cost,
    now() + (n - 30000) * interval '1 h' AS due FROM generate_series(1, 60000) n;
CREATE INDEX ON task (team);
CREATE TABLE step0 AS SELECT id, cost FROM task LIMIT 2000;
CREATE TABLE event (day int, size int) PARTITION BY LIST (day);
DO $$ BEGIN FOR day IN 0..364 LOOP
    EXECUTE format('CREATE TABLE event%s PARTITION OF event FOR VALUES IN (%1$s)', day);
END LOOP; END $$;
INSERT INTO event SELECT n % 365, n % 9 FROM generate_series(1, 80000) n;
CREATE FUNCTION days_late(due timestamptz) RETURNS int STABLE LANGUAGE plpgsql
    AS 'BEGIN RETURN extract(day FROM now() - due); END';
CREATE FUNCTION years_late(due date) RETURNS int STABLE LANGUAGE plpgsql
    AS 'BEGIN RETURN extract(year FROM age(current_date, due)); END';
CREATE FUNCTION region_of(wanted int) RETURNS int STABLE LANGUAGE sql
    AS 'SELECT region FROM team WHERE id = wanted';
CREATE FUNCTION setting(name text, n int) RETURNS int STABLE LANGUAGE plpgsql
    AS $$ BEGIN RETURN current_setting('app.' || name)::int + n; END $$;
CREATE FUNCTION total_size() RETURNS int STABLE LANGUAGE plpgsql AS '
    DECLARE events CURSOR FOR TABLE event; total int := 0;
    BEGIN FOR e IN events LOOP total := total + e.size; END LOOP; RETURN total; END';
CREATE FUNCTION odd_numbers(last int) RETURNS int STABLE LANGUAGE plpgsql AS '
    DECLARE n int := 0;
    BEGIN FOR i IN 1..last LOOP IF i % 2 = 1 THEN n := n + 1; END IF; END LOOP; RETURN n; END';
CREATE FUNCTION dynamic(last int) RETURNS int STABLE LANGUAGE plpgsql
    AS $$ BEGIN FOR i IN 1..last LOOP EXECUTE 'SELECT ' || i; END LOOP; RETURN last; END $$;
CREATE EXTENSION mlcache; SELECT mlcache.cache_results()"""
STEPS = ", ".join(f"step{n} AS (SELECT id, CASE WHEN cost > {n} THEN cost - 1 ELSE cost END cost"
                  f" FROM step{n - 1} ORDER BY id)" for n in range(1, 12))
READS = {
    "a sum": "SELECT sum(cost) FROM task",
    "a join": "SELECT sum(cost) FROM task JOIN team ON team.id = team WHERE region < 3",
    "a subquery for each row":
        "SELECT max((SELECT region FROM team WHERE id = team)) FROM task WHERE cost < 20",
    "a comparison with the clock": "SELECT count(*) FROM task WHERE due > now()",
    "365 partitions": "SELECT sum(size) FROM event WHERE size > 2",
    "a cursor over them": "SELECT total_size()",
    "eleven sorted subqueries": f"WITH {STEPS} SELECT * FROM step11 ORDER BY cost LIMIT 5",
    "a function of now() for each row": "SELECT max(days_late(due)) FROM task",
    "a function of current_date for each row": "SELECT avg(years_late(due::date)) FROM task",
    "a function of a setting for each row": "SELECT max(setting('tenant', cost)) FROM task",
    "a lookup function for each row": "SELECT max(region_of(team)) FROM task WHERE cost < 20",
    "a loop in PL/pgSQL": "SELECT odd_numbers(300000)",
    "a loop of dynamic SQL": "SELECT dynamic(5000)",
}


def timed(session: Any, text: str) -> float:
    began = cpu(session)
    session.run(text)
    return float(cpu(session) - began)


def run(db: Any) -> None:
    db.run("CREATE DATABASE loads")
    session = Database("dbname=loads")
    session.run(SCHEMA)
    session.run("VACUUM ANALYZE")
    session.run("SET max_parallel_workers_per_gather = 0; SET jit = off; SET app.tenant = 1")
    print(f"\n{'A load beside a plain run':42} plain ms  ratio  stored")
    for name, text in READS.items():
        plain, ratios, stored = [], [], 0
        for turn in range(2 * REPETITIONS + 1):
            # A new key of a new shape runs plainly at first, and is loaded when it repeats.
            session.run("SELECT mlcache.reset_stats()")
            keyed = f"SELECT {turn}, * FROM ({text}) q"
            plain.append(timed(session, keyed))
            ratios.append(timed(session, keyed) / plain[-1])
            stored += session.row("SELECT fills FROM mlcache.stat_result_totals")[0]
        print(f"{name:42} {1000 * statistics.median(plain):8.1f}"
              f" {statistics.median(ratios):6.2f} {stored:4}/{len(ratios)}")
