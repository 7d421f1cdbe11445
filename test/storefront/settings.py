"""The shop's settings.  SHOP_CACHE chooses its cache, which is set up as its manual says.

The database is the one of PGHOST and PGDATABASE, and Redis is at MLC_REDIS_URL.
"""
import os

SECRET_KEY = "only for tests"
ALLOWED_HOSTS = ["127.0.0.1"]
ROOT_URLCONF = "shop.views"
INSTALLED_APPS = ["shop"]
MIDDLEWARE = ["django.middleware.common.CommonMiddleware"]
TEMPLATES = [{"BACKEND": "django.template.backends.django.DjangoTemplates", "APP_DIRS": True}]
DATABASES = {"default": {"ENGINE": "django.db.backends.postgresql", "CONN_MAX_AGE": None,
                         "NAME": os.environ["PGDATABASE"], "HOST": os.environ["PGHOST"]}}
DEFAULT_AUTO_FIELD = "django.db.models.AutoField"
USE_TZ = True
TIME_ZONE = "UTC"
LOGGING = {"version": 1, "root": {"handlers": ["stderr"]},
           "handlers": {"stderr": {"class": "logging.StreamHandler"}}}

match os.environ["SHOP_CACHE"]:
    case "mlcache":
        INSTALLED_APPS += ["mlcache.django"]
        MLCACHE = {"URL": os.environ["MLC_REDIS_URL"], "MODELS": ["shop.*"], "SNAPSHOT": True}
    case "cachalot":
        INSTALLED_APPS += ["cachalot"]
        CACHES = {"default": {"BACKEND": "django_redis.cache.RedisCache",
                              "LOCATION": os.environ["MLC_REDIS_URL"]}}
    case "cacheops":
        INSTALLED_APPS += ["cacheops"]
        CACHEOPS_REDIS = os.environ["MLC_REDIS_URL"]
        CACHEOPS = {"shop.*": {"ops": "all", "timeout": 3600}}
    case other:
        assert other == "none", f"SHOP_CACHE cannot be {other}"
