"""The shop's tables.  A scene about a migration starts a later release, which changes them."""
from django.conf import settings
from django.db import models


class Category(models.Model):
    name = models.CharField(max_length=40)


class Brand(models.Model):
    slug = models.SlugField(unique=True)
    name = models.CharField(max_length=40)
    if settings.RELEASE == "brand column":
        country = models.CharField(max_length=2, default="")


class Tag(models.Model):
    name = models.CharField(max_length=40)


class Product(models.Model):
    category = models.ForeignKey(Category, models.DO_NOTHING)
    brand = models.ForeignKey(Brand, models.SET_NULL, null=True)
    tags = models.ManyToManyField(Tag)
    stock = models.IntegerField(default=10)
    views = models.IntegerField(default=0)
    if settings.RELEASE == "rename column":
        name = models.CharField(max_length=40, db_column="title")
    else:
        name = models.CharField(max_length=40)
    if settings.RELEASE == "decimal":
        price = models.DecimalField(max_digits=9, decimal_places=2)
    else:
        price = models.IntegerField()
    if settings.RELEASE in ("add column", "show column"):
        weight = models.IntegerField(default=0)
    if settings.RELEASE != "drop column":
        legacy = models.IntegerField(null=True)


class Sale(models.Model):
    product_id = models.IntegerField()
