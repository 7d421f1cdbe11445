"""The shop's pages.  Either the shop keeps them in Django's cache, or a library their querysets."""
from django.conf import settings
from django.core.cache import cache

from .models import Brand, Product


def product_page(number: str) -> str:
    products = Product.objects.all()
    if settings.RELEASE == "select_related":
        products = products.select_related("brand")
    try:
        product = products.get(pk=number)
    except Product.DoesNotExist:
        return "not found"
    brand = product.brand.name if product.brand else "nobody"
    tags = sorted(tag.name for tag in product.tags.all())
    text = f"{product.name} by {brand} costs {product.price}, {product.stock} left, {tags}"
    if settings.RELEASE == "show column":
        text += f", weighs {product.weight} g"
    return text


def category_page(number: str) -> str:
    products = Product.objects.filter(category_id=number).order_by("id")
    return ", ".join(f"{product.name} costs {product.price}" for product in products)


def brand_page(slug: str) -> str:
    return ", ".join(brand.name for brand in Brand.objects.filter(slug=slug))


VIEWS = {"product": product_page, "category": category_page, "brand": brand_page}


def page(name: str) -> str:
    """A page's name, such as "product:1", is also its key in Django's cache."""
    kind, argument = name.split(":")
    if settings.CACHES_PAGES:
        return str(cache.get_or_set(name, lambda: VIEWS[kind](argument)))
    return VIEWS[kind](argument)
