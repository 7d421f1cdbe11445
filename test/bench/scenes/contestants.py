"""The ways of keeping the shop's cache fresh, and Django's settings for each.

A peer gets every option of its manual that cures a scene without a change to the shop's code.
mlcache keeps its defaults.  Socket timeouts are left out: while Redis hangs they only turn a stall
into a stale page, and they cut short cacheops' wait for a slow reader's lock.
"""
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

TTL = 3600      # seconds


@dataclass(frozen=True)
class Contestant:
    name: str
    caches_pages: bool = False      # The shop itself keeps whole pages in Django's cache.
    is_mlcache: bool = False
    app: str | None = None          # for INSTALLED_APPS
    glue: str | None = None         # a module that connects receivers of signals
    flush: str = "cache.clear()"    # how an operator empties a peer's cache
    packages: list[str] = field(default_factory=list)       # whose versions the matrix names


CONTESTANTS = {contestant.name: contestant for contestant in [
    Contestant("cacheops", app="cacheops", flush="manage('invalidate', 'all')",
               packages=["django-cacheops"]),
    Contestant("cachalot", app="cachalot", glue="shop.cachalot_replica",
               flush="manage('invalidate_cachalot')", packages=["django-cachalot"]),
    Contestant("signals", caches_pages=True, glue="shop.signals"),
    Contestant("wal2json", caches_pages=True),
    Contestant("delete", caches_pages=True, is_mlcache=True, glue="shop.rules"),
    Contestant("sidecar", caches_pages=True, is_mlcache=True),
    Contestant("mlcache.django", is_mlcache=True, app="mlcache.django"),
]}
NO_CACHE = Contestant("none")


@dataclass(frozen=True)
class Deployment:
    """How a process of the shop differs from the usual one."""

    release: str = ""               # a later version of shop/models.py or shop/pages.py
    reads_replica: bool = False
    clock_ahead: int = 0            # seconds
    runs_tests: bool = False


class ReplicaRouter:
    def db_for_read(self, model: type, **hints: object) -> str:
        return "replica"

    def db_for_write(self, model: type, **hints: object) -> str:
        return "default"

    def allow_relation(self, first: object, second: object, **hints: object) -> bool:
        return True


def django_settings(contestant: Contestant, deployment: Deployment, home: Path) -> dict[str, Any]:
    redis_url = f"unix://{home}/redis/socket"
    database: dict[str, Any] = {
        "ENGINE": "django.db.backends.postgresql", "NAME": "shop", "USER": "shop",
        "HOST": f"{home}/writable", "CONN_MAX_AGE": None}
    settings: dict[str, Any] = {
        "INSTALLED_APPS": ["shop", contestant.app] if contestant.app else ["shop"],
        "DATABASES": {"default": database},
        "DEFAULT_AUTO_FIELD": "django.db.models.AutoField",
        "MIGRATION_MODULES": {"shop": "migrations"},
        "LOGGING_CONFIG": None,
        "SECRET_KEY": "only for tests",
        "TIME_ZONE": "UTC",
        "RELEASE": deployment.release,
        "CACHES_PAGES": contestant.caches_pages,

        "CACHES": {"default": {
            "BACKEND": "django_redis.cache.RedisCache", "LOCATION": redis_url, "TIMEOUT": TTL,
            "OPTIONS": {"IGNORE_EXCEPTIONS": True}}},
        "DJANGO_REDIS_LOG_IGNORED_EXCEPTIONS": True,

        "CACHEOPS": {"shop.*": {"ops": "all", "timeout": TTL, "lock": True}},
        "CACHEOPS_REDIS": redis_url,
        "CACHEOPS_DEGRADE_ON_FAILURE": True,
        # Both make eviction safe.  Version 7 has replaced the first by the second.
        "CACHEOPS_LRU": True,
        "CACHEOPS_INSIDEOUT": True,

        "MLCACHE": {"URL": redis_url, "MODELS": ["shop.*"], "SNAPSHOT": False},
    }
    if deployment.release == "bigint":
        settings["DEFAULT_AUTO_FIELD"] = "django.db.models.BigAutoField"
    if deployment.reads_replica:
        settings["DATABASES"]["replica"] = {**database, "HOST": f"{home}/standby"}
        settings["DATABASE_ROUTERS"] = [ReplicaRouter()]
    if deployment.runs_tests:
        settings["CACHES"] = {"default": {"BACKEND": "django.core.cache.backends.dummy.DummyCache"}}
        settings["CACHEOPS_ENABLED"] = False
        if contestant.name == "delete":
            database["TEST"] = {"TEMPLATE": "prepared"}
    return settings
