"""What INSTALLED_APPS loads."""
from django.apps import AppConfig
from django.core import checks
from django.db.models.signals import post_migrate, pre_migrate

from . import _caches, _checks, _querysets, _requests, _setup

# The modules of models may use these as they are imported.
_querysets.add_methods()
# The hooks that other apps add from now on come before ours, and so run for hits too.
_querysets.install()


class MlcacheConfig(AppConfig):  # type: ignore[misc]
    name = "mlcache.django"
    label = "mlcache"

    def ready(self) -> None:
        checks.register(_checks.check_settings, checks.Tags.caches)
        checks.register(_checks.check_databases, checks.Tags.database)
        pre_migrate.connect(_setup.before_migrate)
        post_migrate.connect(_setup.after_migrate)
        _caches.install()
        _requests.install()
