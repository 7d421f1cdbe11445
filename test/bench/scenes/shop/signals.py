"""The contestant "signals": receivers that delete pages once the transaction has committed."""
from typing import Iterable

from django.core.cache import cache
from django.db import transaction
from django.db.models.signals import m2m_changed, post_delete, post_save, pre_delete, pre_save
from django.dispatch import receiver

from .models import Brand, Product, Tag


def delete_pages(kind: str, arguments: Iterable[object]) -> None:
    names = [f"{kind}:{argument}" for argument in arguments]
    transaction.on_commit(lambda: cache.delete_many(names))


def products_of(owner: Brand | Tag) -> list[int]:
    return list(owner.product_set.using("default").values_list("pk", flat=True))


@receiver(pre_save, sender=Product)
def note_old_category(instance: Product, **_: object) -> None:
    stored = Product.objects.using("default").filter(pk=instance.pk)
    instance.old_categories = list(stored.values_list("category", flat=True))


@receiver([post_save, post_delete], sender=Product)
def product_changed(instance: Product, **_: object) -> None:
    delete_pages("product", [instance.pk])
    delete_pages("category", {instance.category_id, *getattr(instance, "old_categories", [])})


@receiver([post_save, pre_delete], sender=Brand)
def brand_changed(instance: Brand, **_: object) -> None:
    delete_pages("product", products_of(instance))
    delete_pages("brand", [instance.slug])


@receiver([post_save, pre_delete], sender=Tag)
def tag_changed(instance: Tag, **_: object) -> None:
    delete_pages("product", products_of(instance))


@receiver(m2m_changed, sender=Product.tags.through)
def tagging_changed(instance: Product | Tag, action: str, pk_set: set[int] | None,
                    **_: object) -> None:
    if action not in ("post_add", "post_remove", "pre_clear"):
        return
    if isinstance(instance, Product):
        delete_pages("product", [instance.pk])
    else:
        delete_pages("product", pk_set or products_of(instance))
