"""Caches each booking as a model and as a summary.  With arguments it runs contrib/'s command."""
import os
import runpy
import sys
from pathlib import Path

import django
from django.conf import settings
from django.contrib.postgres.fields import ArrayField
from django.core.cache import cache
from django.core.management import call_command
from django.db import models

settings.configure(
    INSTALLED_APPS=["__main__"], USE_TZ=True, TIME_ZONE="Asia/Kolkata",
    DATABASES={"default": {"ENGINE": "django.db.backends.postgresql", "NAME": "postgres"}},
    CACHES={"default": {"BACKEND": "django_redis.cache.RedisCache",
                        "LOCATION": os.environ["REDIS_URL"]}})
django.setup()


class Sealed:
    """Gives another text each time, as an encrypted field does."""

    def __str__(self) -> str:
        return os.urandom(4).hex()


class Booking(models.Model):
    name = models.TextField(db_column="guest")
    fare = models.DecimalField(max_digits=8, decimal_places=2)
    paid = models.BooleanField()
    state = models.IntegerField()
    code = models.UUIDField()
    day = models.DateField()
    made_at = models.DateTimeField()
    wish = models.TextField(null=True)
    extras = models.JSONField()
    rooms = ArrayField(models.IntegerField())

    class Meta:
        app_label = "__main__"
        db_table = "bookings"


class Member(models.Model):
    booking = models.ForeignKey(Booking, models.CASCADE)

    class Meta:
        app_label = "__main__"
        db_table = "members"


if sys.argv[1:]:
    program = runpy.run_path(Path(__file__).parents[3] / "contrib/django/mlcache_compare.py")
    call_command(program["Command"](), *sys.argv[1:])
else:
    cache.set("joined:3", Member.objects.select_related("booking").get(id=3), None)
    cache.set("joined:4", Member.objects.get(id=4), None)
    for each in Booking.objects.all():
        cache.set(f"booking:{each.id}", {"booking": each}, None)
        cache.set(f"sealed:{each.id}", {"booking": each, "phone": Sealed()}, None)
        cache.set(f"query:{each.id}", Booking.objects.filter(id=each.id), None)
        cache.set(f"summary:{each.id}", {"guest": f"Dear {each.name}", "fare": each.fare}, None)
