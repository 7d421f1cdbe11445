"""Wagtail with cache_view on every view and memoize on a service layer, against no cache.

Several users of two tenants ask in a random order between writes, beside Sentry and OpenTelemetry,
which send nothing.  Each user has separate pages, and then each tenant while hits are verified.
MLC_SEED chooses the order, and MLC_STEPS its length.
"""
import collections
import logging
import os
import random
import re
import time
import warnings
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

import pydantic
import sentry_sdk
from common import Case, start, with_options
from mlctest import main
from opentelemetry.instrumentation.threading import ThreadingInstrumentor
from opentelemetry.sdk.trace import TracerProvider

sentry_sdk.init(dsn="", traces_sample_rate=1.0)
ThreadingInstrumentor().instrument()
traced = TracerProvider().get_tracer(__name__).start_as_current_span

PAGE = """{% load cache wagtailcore_tags wagtailuserbar %}{% wagtail_site as site %}
{{ site.site_name }} {{ page.title }} {{ page.body|richtext }} {% fullpageurl page %}
{% cache 999 menu %}{{ site.root_page.get_children.live|join:"," }}{% endcache %}
{% for child in page.get_children.live %}{% pageurl child %} {{ child }}{% endfor %}
{% if page.depth > 3 %}{{ user }}{% wagtailuserbar %}{% endif %}"""

Case.session = start("crawl", f"""
INSTALLED_APPS += ["django.contrib.staticfiles", "taggit", "rest_framework", "wagtail", *(
    "wagtail." + name for name in ("admin", "users", "images", "documents", "search", "sites",
                                   "api.v2", "contrib.forms", "test.demosite")),
    "django.contrib.sitemaps"]
MIGRATION_MODULES = dict.fromkeys(["shop", "blog"])
MIDDLEWARE.insert(0, "shop.callers.middleware")
MLCACHE["MODELS"] = ["*"]
MLCACHE["OPTIONS"]["user"] = "__main__.signed_in"
ROOT_URLCONF, STATIC_URL = "__main__", "/static/"
WAGTAIL_SITE_NAME, WAGTAILADMIN_BASE_URL = "crawl", "http://localhost"
TEMPLATES[0]["OPTIONS"]["loaders"] = [("django.template.loaders.cached.Loader", [
    ("django.template.loaders.locmem.Loader", {{"page": {PAGE!r}}}),
    "django.template.loaders.app_directories.Loader"])]
""")

if True:    # models can be imported only now
    from django.contrib.auth.models import AnonymousUser, Group, User
    from django.core.cache import cache
    from django.core.management import call_command
    from django.db import connection
    from django.test import Client
    from django.urls import include, path
    from mlcache import Mismatch, joined
    from mlcache.django import cache_view, get_cache, memoize, uncached
    from shop.callers import current_request
    from wagtail.api.v2.router import WagtailAPIRouter
    from wagtail.api.v2.views import PagesAPIViewSet
    from wagtail.contrib.sitemaps.views import sitemap
    from wagtail.models import Page, PageViewRestriction, Site, get_page_models

api = WagtailAPIRouter("api")
api.register_endpoint("pages", PagesAPIViewSet)
urlpatterns = [path("admin/", include("wagtail.admin.urls")), path("api/", api.urls),
               path("sitemap.xml", sitemap), path("", include("wagtail.urls"))]


def signed_in():
    """The guide's function also looks at request.auth, which makes strangers' pages private."""
    request = current_request.get(None)
    return request.user if request and request.user.is_authenticated else None


def cache_all(patterns):
    def either(view):
        ways = {"plain": view, "own": cache_view()(view), "shared": cache_view(shared=True)(view)}
        return traced("view")(lambda request, *args, **kwargs: (
            ways[request.META["way"]](request, *args, **kwargs)))

    for pattern in patterns:
        if hasattr(pattern, "url_patterns"):
            cache_all(pattern.url_patterns)
        else:
            pattern.callback = either(pattern.callback)


class Entry(pydantic.BaseModel):
    title: str
    url: str | None = None


def service(function):
    return memoize()(traced("service")(function))


@service
def children(page):
    return [Entry(title=each.title, url=each.full_url) for each in page.get_children().live()]


@service
def search(entry):
    return sorted(Page.objects.public().filter(title__contains=entry.title).values_list("title"))


@service
def may_edit(user, page):
    return page.permissions_for_user(user).can_edit(), page.get_view_restrictions().count()


@service
def overview(user, page):
    def in_thread():
        try:
            return search(Entry(title=page.title[0]))
        finally:
            connection.close()

    with ThreadPoolExecutor(1) as workers:
        return workers.submit(joined(in_thread)).result(), children(page), may_edit(user, page)


class Crawl(Case):
    maxDiff = None
    way, has_tenant = "own", False

    @classmethod
    def setUpClass(cls):
        warnings.simplefilter("ignore", ResourceWarning)    # the fixture's images have no files
        for model in get_page_models():
            model.template = "page"
        call_command("loaddata", "demosite.json", verbosity=0)
        cache_all(urlpatterns)
        User.objects.create(username="admin", is_superuser=True)
        User.objects.create(username="editor").groups.set(Group.objects.filter(name="Editors"))
        User.objects.create(username="member")
        root = Site.objects.get(is_default_site=True).root_page
        cls.pages = list(root.get_descendants(inclusive=True).values_list("pk", flat=True))[:8]

    def steps(self):
        self.random = random.Random(int(os.environ.get("MLC_SEED", 1)))
        for step in range(int(os.environ.get("MLC_STEPS", 600))):
            if self.random.random() < 0.04:
                self.write(step, Page.objects.get(pk=self.random.choice(self.pages[1:])))
            yield Page.objects.get(pk=self.random.choice(self.pages))

    def write(self, step, page):
        match self.random.randrange(6):
            case 0:
                page.slug = f"page-{step}"
                page.save()
            case 1:
                self.session.applied(
                    f"UPDATE wagtailcore_page SET title = 'No {step}' WHERE id = {page.pk}")
            case 2:
                if not PageViewRestriction.objects.all().delete()[0]:
                    PageViewRestriction.objects.create(page=page, restriction_type="login")
            case 3:
                site = Site.objects.get(is_default_site=True)
                site.site_name, site.port = f"Site {step}", 8000 + step
                site.save()
            case 4:
                groups = User.objects.get(username="member").groups
                groups.set([] if groups.exists() else Group.objects.all())
            case 5:
                cache.clear()

    def compare_pages(self):
        def shown(response):
            text = re.sub(r"\b[a-zA-Z0-9]{64}\b", "TOKEN", response.content.decode())
            return response.status_code, response.get("Location"), text.splitlines()

        clients = [Client() for _ in range(5)]
        for client, user in zip(clients, User.objects.order_by("pk")):
            client.force_login(user)
        hits, spent = collections.Counter(), collections.Counter()
        for page in self.steps():
            client, own = self.random.choice(clients), page.get_url_parts()[2]
            kind, url = self.random.choice([
                *[("page", own)] * 6, ("api", f"/api/pages/{page.pk}/"), ("api", "/api/pages/"),
                ("sitemap", "/sitemap.xml"), ("admin", f"/admin/api/main/pages/{page.pk}/"),
                ("admin", f"/admin/choose-page/{page.pk}/")])
            began = time.process_time()
            cached, middle = client.get(url, way=self.way), time.process_time()
            with uncached():
                plain = client.get(url, way="plain")
            if type(cached) is not type(plain):     # a hit is an HttpResponse
                hits[kind] += 1
                spent.update(hits=middle - began, plain=time.process_time() - middle)
            self.assertEqual(shown(cached), shown(plain), url)
            if kind == "page" and "Surrogate-Key" in cached:
                is_of_user = self.way == "own" and cached.wsgi_request.user.is_authenticated
                self.assertEqual("private" in cached.get("Cache-Control", ""),
                                 self.has_tenant or is_of_user)
        return hits, spent

    def test_pages(self):
        hits, spent = self.compare_pages()
        print(f"hits: {dict(hits)}; their CPU seconds: {dict(spent)}")
        self.assertGreaterEqual(set(hits), {"page", "api"}, get_cache().uncached())

    def compare_services(self):
        def arguments(pk, name):
            return (User.objects.filter(username=name).first() or AnonymousUser(),
                    Page.objects.get(pk=pk))

        for page in self.steps():
            name = self.random.choice(["admin", "editor", "member", ""])
            found = overview(*arguments(page.pk, name))
            with uncached():
                user, page = arguments(page.pk, name)
                self.assertEqual(found, (search(Entry(title=page.title[0])), children(page),
                                         may_edit(user, page)))
        return lambda: arguments(page.pk, name)

    def test_services(self):
        arguments = self.compare_services()
        for _ in range(3):
            given = arguments()
            before = get_cache().stats()
            overview(*given)
        after = get_cache().stats()
        self.assertEqual((after["hits"], after["misses"]), (before["hits"] + 1, before["misses"]))


class Tenants(Crawl):
    """Wagtail's templates show the tenant, which only the environment knows."""

    way = "shared"      # Wagtail finds the user on the request, which is watched

    @classmethod
    def setUpClass(cls):
        if not hasattr(Crawl, "pages"):
            Crawl.setUpClass()

    def told(self, tenant):
        self.has_tenant = bool(tenant)
        self.enterContext(with_options(tenant=tenant, verify="raise"))
        self.enterContext(mock.patch.object(
            Page, "__str__", lambda page: f"{page.title} of {os.environ['TENANT']}"))

    def steps(self):
        for page in super().steps():
            os.environ["TENANT"] = self.random.choice(["north", "south"])
            yield page

    def test_pages(self):
        self.told(lambda: os.environ["TENANT"])
        self.compare_pages()
        print("outcomes:", reasons := get_cache().stats()["reasons"])
        self.assertGreater(reasons["verified"], 20)

    def test_services(self):
        self.told(lambda: os.environ["TENANT"])
        self.compare_services()
        self.assertGreater(get_cache().stats()["reasons"]["verified"], 20)

    def test_a_false_promise_that_there_is_no_tenant(self):
        self.told(None)
        self.assertRaisesRegex(Mismatch, "wagtail.views.serve", self.compare_pages)


logging.getLogger("django.request").disabled = True
main()
