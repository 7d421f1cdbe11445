"""Which harms the manual allows a round."""
from fnmatch import fnmatchcase

from day import Day, split
from promises import HOSTED_DDL, HOSTED_LOSS, HOSTED_RESTART, HOSTED_REWRITE, PURGES, promise_of
from steps import STEPS

# The manual has a row for a move of hash slots that meets an operation of the next two lists.
TWO_AT_ONCE = "Redis or the relay restarts during"
MOVE = "Hash slots move"
RESTARTS = ("Redis is unreachable", "Redis loses its last writes", "A master of a cluster",
            "Redis returns empty", "FUNCTION FLUSH", "The relay", "PostgreSQL restarts",
            "Changing a server", HOSTED_RESTART)
# These purge all masters of a cluster, which waits until no hash slot is open.
WHOLE_PURGES = ("Redis is flushed", "The slot is lost", "A standby is promoted", HOSTED_LOSS)
WITHOUT_LIBRARY = "Redis restarts or fails over just before"
NEW_PROCESSES = ("Redis is unreachable", "Redis loses its last writes")
# After a restart the relay reads recent commits again, whose rows may no longer fit their table.
RESTART_AFTER_DDL = "A restart of Redis, PostgreSQL or the relay"
MIGRATIONS = ("TRUNCATE", "Renaming a table", "Swapping a table", "Changing a rule",
              "Detaching a rule", HOSTED_DDL, HOSTED_REWRITE, HOSTED_LOSS)
# A worker then checks whether Redis must stop serving hits, and reports a Redis that it cannot ask.
WITHOUT_RELAY = "Redis fails while no relay runs"
# A standby knows the old Redis and its password from its base backup.
OLD_PASSWORD = "A promotion after a change of url"
# The slot may then no longer have the changes that Redis has lost.
WITHOUT_WINDOW = "Many temporary tables"
LOSSES = ("Redis loses its last writes", "A master of a cluster")


def rows_of(day: Day, index: int) -> list[str]:
    return [STEPS[name].row(day.kind) for name, _ in map(split, day.rounds[index].steps)]


def fails_without_relay(day: Day, index: int) -> bool:
    rows = rows_of(day, index)
    findings = [promise_of(row).findings for row in rows]
    was_promoted = any("A standby is promoted" in rows_of(day, each) for each in range(index + 1))
    return ((was_promoted or "The slot is lost" in rows)
            and any("relay down" in each for each in findings)
            and any("server down" in each and "relay down" not in each for each in findings))


def is_locked_out_of_old_redis(day: Day, index: int) -> bool:
    names = [split(step)[0] for each in day.rounds[:index + 1] for step in each.steps]
    last = max((i for i, name in enumerate(names) if name == "promote_standby"), default=0)
    before = names[:last]
    return "rotate_password" in before and ("new_url" in before or "copy_redis" in before)


def patterns_of(day: Day, index: int) -> list[str]:
    steps = [(STEPS[name], table) for name, table in map(split, day.rounds[index].steps)]
    patterns = [each for step, table in steps for each in step.promise(day.kind).allows(table)]
    rows = rows_of(day, index)
    # A sidecar reads its file only as it starts.
    if any(step is STEPS["change_file"] for step, _ in steps):
        rows.append(HOSTED_RESTART)
    # The relay takes seconds to see that a move is over, and the next round may begin sooner.
    if index > 0 and MOVE in rows_of(day, index - 1):
        rows.append(MOVE)
    if MOVE in rows and any(row in RESTARTS + WHOLE_PURGES for row in rows):
        patterns += promise_of(TWO_AT_ONCE).allows("")
    if "FUNCTION FLUSH" in rows and any(row in NEW_PROCESSES for row in rows):
        patterns += promise_of(WITHOUT_LIBRARY).allows("")
    if any(row in RESTARTS for row in rows) and any(
            row in MIGRATIONS for each in range(index + 1) for row in rows_of(day, each)):
        patterns += promise_of(RESTART_AFTER_DDL).allows("")
    if "temp_tables" in day.rounds[index].steps and any(row in LOSSES for row in rows):
        patterns += promise_of(WITHOUT_WINDOW).allows("")
    if fails_without_relay(day, index):
        patterns += promise_of(WITHOUT_RELAY).allows("")
    if is_locked_out_of_old_redis(day, index):
        # No step forgets that Redis, so the finding stays, and so does mlcache's file for it.
        promise = promise_of(OLD_PASSWORD)
        patterns += promise.allows("") + [f"4 lasting {each}" for each in promise.findings]
        patterns.append("6 files")
    if "hosted" in day.kind:
        # On a busy machine the sidecar can be away for seconds, without any step.
        patterns += PURGES["Partitioned"]
        # The stream can have a column that was gone before the sidecar saw it in the catalog.
        played = day.rounds[index].steps
        if any(f"add_column:{table}" in played and f"drop_column:{table}" in played
               for _, table in steps):
            patterns += promise_of(HOSTED_REWRITE).allows("")
    return patterns


def is_allowed(harm: str, day: Day, index: int) -> bool:
    """The monitor looks back for up to a minute, so an alert may be for an earlier round."""
    first = 0 if harm.startswith("4 alert") else index
    return any(fnmatchcase(harm, pattern)
               for each in range(first, index + 1) for pattern in patterns_of(day, each))
