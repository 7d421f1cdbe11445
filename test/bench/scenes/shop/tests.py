"""The shop's own tests, for the scene that runs them."""
from django.test import TestCase, TransactionTestCase

from .models import Category, Product
from .pages import page


def change_price_and_read(test: TransactionTestCase) -> None:
    category = Category.objects.create(pk=1)
    product = Product.objects.create(pk=1, name="sample", price=1, category=category)
    for price in 2, 3:
        product.price = price
        product.save()
        for _ in range(3):
            test.assertEqual(page("category:1"), f"sample costs {price}")


class InOneTransaction(TestCase):
    def test_price(self) -> None:
        change_price_and_read(self)


class WithCommits(TransactionTestCase):
    def test_price(self) -> None:
        change_price_and_read(self)
