"""The site, as each contender's process runs it."""
import collections
import itertools
import os
import sys
import time
from pathlib import Path
from types import FrameType
from typing import Callable, Iterator
from wsgiref.util import setup_testing_defaults

import django
from django.conf import settings
from django.core.management import call_command
from django.core.wsgi import get_wsgi_application
from django.db import connection
from django.test import RequestFactory
from django.urls import include, path

APPS = [*("django.contrib." + name for name in (
    "auth", "contenttypes", "sessions", "messages", "staticfiles", "postgres")),
    *("wagtail." + name for name in (
        "admin", "users", "images", "documents", "search", "snippets", "embeds", "contrib.forms",
        "contrib.settings", "contrib.routable_page", "contrib.table_block",
        "contrib.typed_table_block", "contrib.search_promotions", "contrib.redirects",
        "contrib.simple_translation")), "wagtail", "taggit"]
if BAKERY := os.environ.get("BENCH_BAKERY"):
    APPS += ["bakerydemo." + each.parent.name for each in Path(BAKERY).glob("*/*/models.py")]
    PATHS = ["/", "/breads/", "/breads/bagel/", "/locations/", "/blog/", "/blog/wild-yeast/",
             "/recipes/", "/recipes/hot-cross-bun/", "/gallery/", "/about/"]
else:
    APPS += ["wagtail.test.demosite"]
    PATHS = ["/", "/blog-index/", "/blog-index/blog-post/", "/events-index/",
             "/events-index/event-1/", "/people/", "/people/james-joyce/", "/standard-index/",
             "/standard-index/standard-page-1/", "/contact-page/"]

urlpatterns: list[object] = []
works: dict[str, Callable[[str], object]] = {}      # each takes one of PATHS
asking: list[float] = []    # this process' CPU seconds in each round trip to Redis


def configure(cache: dict[str, object] | None) -> None:
    apps = APPS + (["mlcache.django"] if cache else [])
    settings.configure(
        INSTALLED_APPS=apps, MLCACHE={"URL": os.environ["MLC_REDIS_URL"], **(cache or {})},
        SECRET_KEY="bench", ALLOWED_HOSTS=["*"], ROOT_URLCONF=__name__, STATIC_URL="/static/",
        MEDIA_ROOT=os.environ["MLC_WORK"] + "/media", MEDIA_URL="/media/", LANGUAGE_CODE="en",
        PROJECT_DIR=f"{BAKERY}/bakerydemo", TIME_ZONE="UTC", DEBUG_PROPAGATE_EXCEPTIONS=True,
        WAGTAILSEARCH_BACKENDS={"default": {
            "BACKEND": "wagtail.search.backends.database.fallback"}},
        DATABASES={"default": {"ENGINE": "django.db.backends.postgresql", "CONN_MAX_AGE": None,
                               "NAME": os.environ["PGDATABASE"]}},
        MIDDLEWARE=["django.middleware.security.SecurityMiddleware",
                    "django.contrib.sessions.middleware.SessionMiddleware",
                    "django.middleware.common.CommonMiddleware",
                    "django.middleware.csrf.CsrfViewMiddleware",
                    "django.contrib.auth.middleware.AuthenticationMiddleware",
                    "django.contrib.messages.middleware.MessageMiddleware"],
        TEMPLATES=[{"BACKEND": "django.template.backends.django.DjangoTemplates", "APP_DIRS": True,
                    "DIRS": [Path(__file__).parent, f"{BAKERY}/bakerydemo/templates"],
                    "OPTIONS": {"context_processors": [
                        "django.template.context_processors.request",
                        "django.contrib.auth.context_processors.auth",
                        "django.contrib.messages.context_processors.messages",
                        "wagtail.contrib.settings.context_processors.settings"]}}])
    django.setup()


def start(cache: dict[str, object] | None, decorated: bool, clients: str) -> None:
    """cache is the setting MLCACHE.  decorated puts cache_view and memoize on the work."""
    if clients:
        sys.path.insert(0, clients + "/python")
        from mlcache import Options
        if cache and decorated and not hasattr(Options, "tenant"):      # up to 1.11
            cache = {**cache, "OPTIONS": {"vary": tenant, "release": "other"}}
    configure(cache)
    from wagtail import urls, views
    from wagtail.models import Page, get_page_models

    application = get_wsgi_application()

    def page(url: str) -> bytes:
        def check(status: str, _: object) -> None:
            assert status == "200 OK", (url, status)

        setup_testing_defaults(environ := {"PATH_INFO": url, "HTTP_HOST": "localhost"})
        response = application(environ, check)
        response.close()
        return bytes(response.content)

    def rendering(url: str, _: int) -> str:
        request = RequestFactory().get(url, HTTP_HOST="localhost")
        return str(views.serve(request, url).rendered_content)

    def title(url: str, _: int) -> str:
        return str(Page.objects.get(pk=1).title)

    def calling(function: Callable[[str, int], str],
                numbers: Iterator[int]) -> Callable[[str], str]:
        function = memoize()(function) if decorated else function
        return lambda url: function(url, next(numbers))

    if cache:
        time_round_trips()
    if decorated:
        from mlcache.django import cache_view, memoize
        serving = urls.urlpatterns[-1]
        serving.callback = cache_view()(serving.callback)
    for model in () if BAKERY else get_page_models():
        model.template = "page.html"
    urlpatterns.extend([path("documents/", include("wagtail.documents.urls")),
                        path("search/", page, name="search"), path("", include(urls))])
    works.update(page=page, rendering=calling(rendering, itertools.count()),
                 title=calling(title, itertools.count()),
                 hit=calling(lambda url, n: title(url, n), itertools.repeat(0)))


def tenant() -> str:
    return "north"


def install() -> None:
    from django.apps import apps
    from wagtail.images.tests.utils import Image, get_test_image_file

    if not BAKERY:      # its fixture needs nothing of the migrations, which take most of a minute
        settings.MIGRATION_MODULES = dict.fromkeys(apps.app_configs)
    call_command("migrate", run_syncdb=True, verbosity=0)
    call_command(*["load_initial_data"] if BAKERY else ["loaddata", "demosite.json"], verbosity=0)
    # Pages only name the renditions of their images, which would take minutes to scale.
    Image.generate_rendition_file = lambda *_, **__: get_test_image_file(size=(1, 1))
    for url in PATHS:
        works["page"](url)
    connection.cursor().execute("ANALYZE")


def answer_from_dictionary() -> None:
    """Nothing is checked or invalidated, so no cache of rows can do better."""
    from mlcache.django import _querysets, _statements

    def read(_cache: object, db: object, sql: str, params: object, _wish: object) -> object:
        if (key := (sql, repr(params))) not in rows:
            rows[key] = _statements.execute(db, sql, params)
        return rows[key]

    rows: dict[object, object] = {}
    setattr(_querysets, "read", read)


def time_round_trips() -> None:
    from mlcache._direct import Link

    def timed_ask(link: Link, command: bytes) -> object:
        began = time.process_time()
        reply = ask(link, command)
        asking.append(time.process_time() - began)
        return reply

    ask = Link.ask
    setattr(Link, "ask", timed_ask)


def timed(work: str, url: str) -> tuple[float, float, object]:
    """The seconds outside round trips to Redis, those inside, and the value."""
    asking.clear()
    began = time.process_time()
    value = works[work](url)
    return time.process_time() - began - sum(asking), sum(asking), value


def round_trips(work: str) -> tuple[float, float]:
    """To PostgreSQL and to Redis, for each call."""
    def note(frame: FrameType, event: str, _: object) -> None:
        calls[frame.f_code.co_qualname] += event == "call"

    calls = collections.Counter[str]()
    sys.setprofile(note)
    for url in PATHS:
        works[work](url)
    sys.setprofile(None)
    to_redis = calls["Link.ask"] + calls["AbstractConnection.send_packed_command"]
    return calls["Connection.wait"] / len(PATHS), to_redis / len(PATHS)


def imported_lines() -> int:
    return sum(Path(str(module.__file__)).read_bytes().count(b"\n")
               for name, module in sys.modules.items() if name.startswith("mlcache"))


def outcomes() -> collections.Counter[str]:
    cache = sys.modules.get("mlcache.django")
    return collections.Counter(cache.stats()["reasons"] if cache else {})
