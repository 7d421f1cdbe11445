"""The contestant "delete": the rules of mlcache, which are deployed after each migrate."""
import json
from typing import Any

from django.db import connections
from django.db.models.signals import post_migrate
from django.dispatch import receiver

PRODUCT_PAGE = """
    SELECT p.*, b.name AS brand, t.name AS tag
    FROM shop_product p
        LEFT JOIN shop_brand b ON b.id = p.brand_id
        LEFT JOIN shop_product_tags pt ON pt.product_id = p.id
        LEFT JOIN shop_tag t ON t.id = pt.tag_id
    WHERE p.id = {id}"""
RULES = [
    {"key": ":1:product:{id}", "query": PRODUCT_PAGE, "action": "delete"},
    {"key": ":1:category:{category_id}", "relation": "shop_product", "action": "delete"},
    {"key": ":1:brand:{slug}", "relation": "shop_brand", "action": "delete"},
]


@receiver(post_migrate)
def deploy_rules(sender: Any, using: str, **_: object) -> None:
    if sender.label == "shop":
        with connections[using].cursor() as cursor:
            cursor.execute("CALL mlcache.deploy_rules(%s)", [json.dumps(RULES)])
