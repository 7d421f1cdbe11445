"""The contestant "delete": the rules of mlcache, which are deployed after each migrate."""
from pathlib import Path
from typing import Any

from django.db import connections
from django.db.models.signals import post_migrate
from django.dispatch import receiver

RULES = Path(__file__).with_suffix(".json")


@receiver(post_migrate)
def deploy_rules(sender: Any, using: str, **_: object) -> None:
    if sender.label == "shop":
        with connections[using].cursor() as cursor:
            cursor.execute("CALL mlcache.deploy_rules(%s)", [RULES.read_text()])
