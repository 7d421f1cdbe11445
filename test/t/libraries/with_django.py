"""with_django.py VALUE KEY...: gets or sets each key in Django's cache, and prints what it gets."""
import os
import sys

from django.conf import settings
from django.core.cache import cache

settings.configure(CACHES={
    "default": {"BACKEND": "django_redis.cache.RedisCache", "LOCATION": os.environ["REDIS_URL"]}})
print(*(cache.get_or_set(key, sys.argv[1], 3600) for key in sys.argv[2:]))
