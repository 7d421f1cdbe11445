"""What cache_view tells HTTP caches, for each status and each header that gives a lifetime."""
import asyncio
import contextlib
import itertools
import logging

from common import Case, start
from mlctest import main

Case.session = sql = start("gateways", 'ROOT_URLCONF = "__main__"')

if True:    # models can be imported only now
    from asgiref.sync import sync_to_async
    from blog.models import Draft
    from django.conf import settings
    from django.contrib.auth.models import User
    from django.core.exceptions import PermissionDenied
    from django.http import Http404, HttpResponse
    from django.test import AsyncClient, Client, override_settings
    from django.urls import path
    from mlcache.django import cache_view, memoize
    from shop.models import Product

LIFETIMES = {"Surrogate-Control": "max-age=99", "CDN-Cache-Control": "max-age=99",
             "Cloudflare-CDN-Cache-Control": "max-age=99", "X-Accel-Expires": "99"}
SHARED = {"Cache-Control": "public, s-maxage=99", **LIFETIMES}
urlpatterns = []
numbers = itertools.count()


def url_of(view):
    """The views have one name, so they are told apart by their URLs."""
    urlpatterns.append(path(name := f"page{next(numbers)}", view))
    return "/" + name


def answering(status, headers=(), read=lambda: Product.objects.count(), vary=()):
    return cache_view(vary=vary)(lambda _: HttpResponse(read(), status=status, headers=headers))


def sending(headers, view):
    def outer(request):
        response = view(request)
        for name, value in headers.items():
            response[name] = value
        return response
    return outer


def missing(model=Product, error=Http404):
    raise error(model.objects.count())


def falling_back(view, instead):
    def outer(request):
        with contextlib.suppress(Http404):
            view(request)
        return instead(request)
    return outer


class Gateways(Case):
    def assert_withheld(self, response):
        control = "no-store, private" if response.status_code == 200 else "private"
        self.assertEqual(response["Cache-Control"], control)
        self.assertEqual([name for name in LIFETIMES if name in response], [])
        self.assertNotIn("#p", response.get("Surrogate-Key", ""))

    def assert_private(self, response):
        self.assertIn("private", response["Cache-Control"])
        self.assertEqual([name for name in LIFETIMES if name in response], [])

    def assert_kept(self, response, keys):
        self.assertEqual({name: response.get(name) for name in LIFETIMES}, LIFETIMES)
        self.assertRegex(response["Surrogate-Key"], keys)

    def test_each_status_gets_keys(self):
        inner = memoize(vary=())(lambda: Product.objects.count())
        self.cached(inner)
        for status, read in itertools.product((200, 203, 301, 302, 404, 410, 503),
                                              (lambda: Product.objects.count(), inner)):
            url = url_of(sending(SHARED, answering(status, read=read)))
            for response in Client().get(url), Client().get(url):
                self.assert_kept(response, "^#p:[0-9a-f]{32} #p$")
                self.assertEqual(response["Cache-Control"], SHARED["Cache-Control"])

    def test_what_nothing_would_purge_is_withheld(self):
        for status in 200, 301, 404:
            for view in (answering(status, SHARED, lambda: Draft.objects.count()),
                         sending(SHARED, answering(status, read=lambda: Draft.objects.count())),
                         answering(status, SHARED, str)):
                url = url_of(view)
                for _ in range(2):      # the second is not tried
                    self.assert_withheld(Client().get(url))

    def test_browsers_keep_a_redirect_without_keys(self):
        url = url_of(answering(301, {"Cache-Control": "public, max-age=99"}, str))
        self.assertEqual(Client().get(url)["Cache-Control"], "max-age=99, private")

    def test_a_304_is_left_alone_and_the_page_after_it_has_keys(self):
        statuses = [200, 304]
        url = url_of(cache_view(vary=())(lambda _: HttpResponse(
            Product.objects.count(), status=statuses.pop(), headers=SHARED)))
        response = Client().get(url)
        self.assertEqual({name: response.get(name) for name in SHARED}, SHARED)
        self.assertNotIn("Surrogate-Key", response)
        self.assert_kept(Client().get(url), "#p")

    def test_the_response_to_http404_has_the_keys(self):
        async def later(_):
            await sync_to_async(missing)()

        for get in Client().get, lambda url: asyncio.run(AsyncClient().get(url)):
            for view in answering(200, read=missing), cache_view(vary=())(later):
                response = get(url_of(view))
                self.assertRegex(response["Surrogate-Key"], "^#p:[0-9a-f]{32} #p$")
                self.assertNotIn("Cache-Control", response)
            for view in (answering(200, vary=lambda request: missing()),
                         answering(200, read=lambda: missing(Draft)),
                         answering(200, read=lambda: missing(error=PermissionDenied))):
                self.assert_withheld(get(url_of(view)))

    def test_what_replaces_a_404_inherits_from_it(self):
        own = {**SHARED, "Cache-Control": "s-maxage=99", "Surrogate-Key": "own"}
        for status, read in (200, missing), (404, lambda model=Product: model.objects.count()):
            def get(instead, read=read, status=status, **options):
                url = url_of(falling_back(answering(status, read=read, **options), instead))
                return [Client().get(url), Client().get(url)]

            def unwatched(read=read):
                return read(Draft)

            def flat(_):
                return HttpResponse(headers=own)

            cached = answering(404, SHARED)
            for response in get(flat):
                self.assert_kept(response, "^own #p:[0-9a-f]{32} #p$")
            for response in get(cached):
                self.assert_kept(response, "^#p:[0-9a-f]{32} #p #p:[0-9a-f]{32}$")
            for response in get(flat, unwatched):
                self.assert_kept(response, "^own$")
            for response in get(cached, unwatched) + get(flat, vary=lambda: "tenant"):
                self.assert_private(response)

    def test_what_middleware_finds_for_a_404_needs_keys_of_its_own(self):
        for view in answering(200, read=missing), answering(404):
            for status in 200, 301:
                def found(_, status=status):
                    return HttpResponse(status=status, headers=SHARED)

                self.assert_withheld(Client().get(url_of(falling_back(view, found))))

    def test_a_404_is_withheld_if_a_new_redirect_or_flatpage_would_replace_it(self):
        client = Client()
        client.handler.load_middleware()    # the project has not the tables of these two
        for name in "redirects.middleware.Redirect", "flatpages.middleware.Flatpage":
            with override_settings(MIDDLEWARE=[f"django.contrib.{name}FallbackMiddleware"]):
                self.assert_withheld(client.get(url_of(answering(200, read=missing))))
                self.assert_private(client.get(url_of(answering(404, SHARED))))
                self.assert_kept(client.get(url_of(answering(410, SHARED))), "#p")

    def test_keys_from_a_decorator_keep_a_page_that_never_has_ours(self):
        own = {**LIFETIMES, "Surrogate-Key": "own"}
        for status in 200, 302:
            url = url_of(sending(own, answering(status, read=lambda: Draft.objects.count())))
            for _ in range(2):
                self.assert_kept(Client().get(url), "^own$")

    def test_keys_from_a_decorator_do_not_replace_ours(self):
        url = url_of(sending({"Surrogate-Key": "all", "Cache-Tag": "all"}, answering(200, SHARED)))
        for response in Client().get(url), Client().get(url):
            self.assert_kept(response, "^all #p:[0-9a-f]{32} #p$")
            self.assertRegex(response["Cache-Tag"], "^all,#p:[0-9a-f]{32},#p$")

    def test_a_scope_of_the_user_varies_by_the_token(self):
        view = cache_view(vary=(), scope=lambda request: {"app.tenant": request.user.username})(
            lambda _: HttpResponse(Product.objects.count(), headers=LIFETIMES))

        def by_token(request):
            request.user = User(username=request.headers["Authorization"])
            return view(request)

        for own, vary in (({}, "Authorization"), ({"Vary": "Authorization"}, "Authorization"),
                          ({"Vary": "Origin, Cookie"}, "Origin, Cookie, Authorization"),
                          ({"Vary": "X-Tenant"}, "X-Tenant"), ({"Cache-Control": "public"}, "")):
            url = url_of(sending(own, by_token))
            for _ in range(2):
                response = Client().get(url, HTTP_AUTHORIZATION="acme")
                self.assert_kept(response, "#p")
                named = [name for name in response["Vary"].split(", ") if name != "Accept-Language"]
                self.assertEqual(", ".join(named), vary)

    def test_own_keys_share_no_private_page(self):
        own = {**LIFETIMES, "Surrogate-Key": "own"}
        for status in 200, 302:
            for view in (answering(status, own, lambda: Draft.objects.count(), lambda: "tenant"),
                         answering(status, {**own, "Cache-Control": "private"})):
                url = url_of(view)
                for _ in range(2):
                    self.assert_private(Client().get(url))
        url = url_of(cache_view(vary=())(lambda request: HttpResponse(
            [request.headers["X-Tenant"], Draft.objects.count()], headers=own)))
        for _ in range(2):
            response = Client().get(url, HTTP_X_TENANT="a")
            self.assert_kept(response, "^own$")
            self.assertIn("x-tenant", response["Vary"].lower())

    def test_a_private_page_has_no_other_lifetime(self):
        url = url_of(answering(200, LIFETIMES, vary=lambda: "tenant"))
        for response in Client().get(url), Client().get(url):
            self.assertEqual(response["Cache-Control"], "private")
            self.assertEqual([name for name in LIFETIMES if name in response], [])
        self.assert_kept(Client().get(url_of(answering(200, SHARED, vary=lambda: "tenant"))), "#p")

    def test_esi_is_still_asked_for(self):
        view = answering(200, {"Surrogate-Control": 'max-age=99, content="ESI/1.0"'}, str)
        self.assertEqual(Client().get(url_of(view))["Surrogate-Control"],
                         'no-store, content="ESI/1.0"')

    def test_own_keys_suffice_only_for_a_page_that_never_has_ours(self):
        own = {**LIFETIMES, "Surrogate-Key": "own"}
        for status in 200, 302:
            url = url_of(answering(status, {**own, "Cache-Control": "no-cache"}))
            for _ in range(2):
                self.assert_kept(Client().get(url), "^own$")
        url = url_of(answering(302, own, lambda: Draft.objects.count()))
        self.assert_kept(Client().get(url), "^own$")
        url = url_of(answering(302, {"Surrogate-Key": "own"}))
        self.assertRegex(Client().get(url)["Surrogate-Key"], "^own #p:")
        self.assert_withheld(Client().get(url))
        options = {**settings.MLCACHE["OPTIONS"], "enabled": False}
        with override_settings(MLCACHE={**settings.MLCACHE, "OPTIONS": options}):
            self.assert_withheld(Client().get(url_of(answering(200, own))))


logging.getLogger("django.request").disabled = True
main()
