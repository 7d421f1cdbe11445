"""Says what harm a scene has done."""
import time

from mlctest import PATIENCE
from scenes import Scene
from world import BYSTANDERS, World

HARMS = {
    "S": "Stale in silence",
    "W": "Stale, with a warning or an error",
    "M": "Stale only meanwhile",
    "K": "Another key deleted",
    "C": "Cache lost needlessly",
    "E": "An error or a stall",
    "A": "False alarm",
}
LOST_SHARE = 0.8        # The cache counts as lost if this share of the bystanders was reloaded.


def lasting_findings(world: World) -> list[str]:
    """Returns the findings of health() or of the sidecar's check that do not end by themselves."""
    give_up = time.monotonic() + PATIENCE
    while (findings := world.findings()) and time.monotonic() < give_up:
        time.sleep(1)
    return findings


def logged_warnings(world: World) -> list[str]:
    # pg_basebackup's warning about the socket in the data directory is the benchmark's own doing.
    lines = [line for log in ("primary", "standby", "sidecar") for line in world.new_log_lines(log)]
    return [*(line for line in lines if "WARNING" in line and "special file" not in line),
            *world.new_log_lines("consumer"), *world.seen.warnings]


def judge(world: World, scene: Scene) -> dict[str, list[str]]:
    """Returns the evidence for each harm that was done, by its letter."""
    world.settle()
    # The second reading sees what the first has stored.
    stale = sorted({*world.stale_pages(), *world.stale_pages()})
    findings = lasting_findings(world)
    warnings = logged_warnings(world) + findings
    reloaded = sorted(world.seen.reloaded_pages.intersection(BYSTANDERS))

    evidence = {
        "M": world.seen.old_pages,
        "K": [key for key in world.foreign_keys if not world.redis.client.exists(key)],
        "E": world.seen.errors,
    }
    if stale:
        evidence["W" if warnings or world.seen.errors else "S"] = stale[:3] + warnings
    else:
        evidence["A"] = findings if scene.is_trouble else warnings
    if not scene.may_reload and len(reloaded) >= LOST_SHARE * len(BYSTANDERS):
        evidence["C"] = reloaded
    return {letter: list(dict.fromkeys(evidence[letter])) for letter in HARMS
            if evidence.get(letter)}
