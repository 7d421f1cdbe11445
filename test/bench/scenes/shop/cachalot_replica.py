"""What cachalot's manual advises under "Replication server"."""
from cachalot.api import invalidate
from cachalot.signals import post_invalidation
from django.conf import settings
from django.dispatch import receiver


@receiver(post_invalidation)
def invalidate_on_replica(sender: str, db_alias: str, **_: object) -> None:
    if db_alias == "default" and "replica" in settings.DATABASES:
        invalidate(sender, db_alias="replica")
