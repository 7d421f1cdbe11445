"""What cache_view tells HTTP caches, for each status and each header that gives a lifetime."""
import asyncio
import contextlib
import itertools
import logging

from common import Case, start, with_options
from mlctest import main

Case.session = sql = start("gateways", 'ROOT_URLCONF = "__main__"')

if True:    # models can be imported only now
    from asgiref.sync import async_to_sync, sync_to_async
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


def answering(status, headers=(), read=lambda: Product.objects.count(), vary=None):
    return cache_view(vary=vary)(lambda _: HttpResponse(read(), status=status, headers=headers))


def sending(headers, view):
    def outer(request):
        response = view(request)
        for name, value in headers.items():
            response[name] = value
        return response
    return outer


def cors(rest):
    return sending({"Vary": "Origin", "Cache-Control": "public"}, rest)


def missing(model=Product, error=Http404):
    raise error(model.objects.count())


def falling_back(view, instead):
    def outer(request):
        with contextlib.suppress(Http404):
            view(request)
        return instead(request)
    return outer


class Gateways(Case):
    def assert_no_lifetime(self, response):
        for name in filter(response.has_header, LIFETIMES):
            self.assertEqual(response[name],
                             "0" if name == "X-Accel-Expires" else "no-store, max-age=0")

    def assert_withheld(self, response):
        control = "no-store, private" if response.status_code == 200 else "private"
        self.assertEqual(response["Cache-Control"], control)
        self.assert_no_lifetime(response)

    def assert_private(self, response):
        self.assertIn("private", response["Cache-Control"])
        self.assert_no_lifetime(response)

    def assert_kept(self, response, keys):
        self.assertEqual({name: response.get(name) for name in LIFETIMES}, LIFETIMES)
        self.assertRegex(response["Surrogate-Key"], keys)

    def test_each_status_gets_keys(self):
        inner = memoize()(lambda: Product.objects.count())
        self.cached(inner)
        for status, read in itertools.product((200, 203, 301, 302, 410, 503),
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

    def test_a_response_that_is_no_page_leaves_the_pages_of_its_view_alone(self):
        def with_site(request):
            request.site = object()
            return view(request)

        @cache_view(shared=True)
        def view(request):
            made.append(Product.objects.count())
            if "gone" not in request.GET:
                return HttpResponse()
            touch(request)
            return HttpResponse(status=int(request.GET["gone"]), headers=SHARED)

        client = Client()
        client.force_login(User.objects.create(username="lost"))
        for status, touch in itertools.product((302, 404), (
                lambda request: request.user.is_staff, lambda request: dict(request.headers),
                lambda request: request.site, lambda request: setattr(request, "token", "1"))):
            url, made = url_of(with_site), []
            vary = client.get(url).get("Vary")
            with self.assertNoLogs("mlcache", "WARNING"):
                response = client.get(url, {"gone": status})
            self.assert_private(response)
            self.assertNotIn("Surrogate-Key", response)
            self.assertEqual(client.get(url).get("Vary"), vary)
            self.assertEqual(len(made), 2)

    def test_browsers_keep_a_redirect_without_keys(self):
        url = url_of(answering(301, {"Cache-Control": "public, max-age=99"}, str))
        self.assertEqual(Client().get(url)["Cache-Control"], "max-age=99, private")

    def test_a_304_is_left_alone_and_the_page_after_it_has_keys(self):
        statuses = [200, 304]
        url = url_of(cache_view()(lambda _: HttpResponse(
            Product.objects.count(), status=statuses.pop(), headers=SHARED)))
        response = Client().get(url)
        self.assertEqual({name: response.get(name) for name in SHARED}, SHARED)
        self.assertNotIn("Surrogate-Key", response)
        self.assert_kept(Client().get(url), "#p")

    def test_the_response_to_http404_is_private_and_has_the_keys(self):
        async def later(_):
            await sync_to_async(missing)()

        for get in Client().get, lambda url: asyncio.run(AsyncClient().get(url)):
            for view in answering(200, read=missing), cache_view()(later):
                response = get(url_of(view))
                self.assertRegex(response["Surrogate-Key"], "^#p:[0-9a-f]{32} #p$")
                self.assert_withheld(response)
            for view in (answering(200, vary=lambda request: missing()),
                         answering(200, read=lambda: missing(Draft)),
                         answering(200, read=lambda: missing(error=PermissionDenied))):
                self.assert_withheld(response := get(url_of(view)))
                self.assertNotIn("Surrogate-Key", response)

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

            cached = answering(200, SHARED)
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

                for instead in found, falling_back(answering(404), found):
                    self.assert_withheld(Client().get(url_of(falling_back(view, instead))))

    def test_a_404_needs_keys_of_its_own_since_a_new_redirect_may_replace_it(self):
        def not_found(_):
            return HttpResponse(status=404)

        for view in (answering(404), falling_back(answering(200, read=missing), answering(404)),
                     falling_back(answering(200), not_found)):
            self.assert_withheld(Client().get(url_of(sending(SHARED, view))))
            url = url_of(sending({**SHARED, "Surrogate-Key": "own"}, view))
            for _ in range(2):
                self.assert_kept(Client().get(url), "^own #p:")

    def test_a_404_without_a_query_leaves_it_to_the_next_view(self):
        view = answering(404, read=str)
        url = url_of(falling_back(view, answering(200, SHARED)))
        for _ in range(2):
            self.assert_kept(Client().get(url), "^#p:[0-9a-f]{32} #p$")
        self.assert_withheld(Client().get(url_of(
            falling_back(view, lambda _: HttpResponse(headers=SHARED)))))

    def test_a_page_of_many_cached_views_needs_keys_of_its_own(self):
        card = cache_view()(lambda _, number: HttpResponse(Product.objects.count()))

        def get(count, headers):
            return Client().get(url_of(lambda request: HttpResponse(
                [card(request, number).content for number in range(count)], headers=headers)))

        self.assert_kept(get(19, SHARED), "^#p:[0-9a-f]{32} #p( #p:[0-9a-f]{32}){18}$")
        with self.assertLogs("mlcache", "WARNING") as logs:
            self.assert_withheld(get(20, SHARED))
        self.assertIn("too many cached views", str(logs.output))
        self.assert_kept(get(20, {**SHARED, "Surrogate-Key": "own"}), "^own$")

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
        view = cache_view(shared=True, scope=lambda request: {"app.tenant": request.user.username})(
            lambda _: HttpResponse(Product.objects.count(), headers=LIFETIMES))

        def by_token(request):
            request.user = User(username=request.headers["Authorization"])
            return view(request)

        both = "Authorization, Cookie"
        for own, vary in (({}, both), ({"Vary": "Authorization"}, both),
                          ({"Vary": "HX-Request"}, "HX-Request, " + both),
                          ({"Cache-Control": "public"}, "")):
            url = url_of(sending(own, by_token))
            for _ in range(2):
                response = Client().get(url, HTTP_AUTHORIZATION="acme")
                self.assert_kept(response, "#p")
                named = [name for name in response["Vary"].split(", ") if name != "Accept-Language"]
                self.assertEqual(", ".join(named), vary)

    def test_only_public_overrides_private(self):
        view = answering(200, vary=lambda: "tenant")
        for own, control in ("s-maxage=99", "s-maxage=99, private"), ("public", "public"):
            url = url_of(sending({"Cache-Control": own}, view))
            for _ in range(2):
                self.assertEqual(Client().get(url)["Cache-Control"], control)

    @override_settings(MIDDLEWARE=["__main__.cors", *settings.MIDDLEWARE])
    def test_an_assigned_vary_does_not_replace_ours(self):
        for read, vary in ((lambda request: request.headers.get("X-Tenant"), "Origin, X-Tenant"),
                           (lambda request: request.COOKIES.get("tenant"), "Origin, Cookie"),
                           (lambda request: request.session.session_key, "Origin")):
            view = cache_view()(lambda request, read=read: HttpResponse(
                [read(request), Product.objects.count()]))
            for outer in view, falling_back(view, lambda _: HttpResponse(status=304)):
                url = url_of(outer)
                for _ in range(2):
                    named = Client().get(url)["Vary"].replace(", Accept-Language", "")
                    self.assertEqual(named, vary)

    def test_own_keys_share_no_private_page(self):
        own = {**LIFETIMES, "Surrogate-Key": "own"}
        for status in 200, 302:
            for view in (answering(status, own, lambda: Draft.objects.count(), lambda: "tenant"),
                         answering(status, {**own, "Cache-Control": "private"})):
                url = url_of(view)
                for _ in range(2):
                    self.assert_private(Client().get(url))
        url = url_of(cache_view()(lambda request: HttpResponse(
            [request.headers["X-Tenant"], Draft.objects.count()], headers=own)))
        for _ in range(2):
            response = Client().get(url, HTTP_X_TENANT="a")
            self.assert_kept(response, "^own$")
            self.assertIn("x-tenant", response["Vary"].lower())

    def test_own_keys_share_no_answer_to_a_member_after_a_stranger_was_turned_away(self):
        own = {**SHARED, "Surrogate-Key": "own"}

        def blocking(request):
            if "Authorization" not in request.headers and request.user.is_anonymous:
                return HttpResponse(status=302)
            return HttpResponse(Product.objects.count(), status=int(request.GET["status"]))

        async def awaiting(request):
            return await sync_to_async(blocking)(request)

        views = [view for cached in (cache_view(), cache_view(shared=True))
                 for view in (cached(blocking), async_to_sync(cached(awaiting)))]
        member = Client()
        member.force_login(User.objects.create(username="member"))
        for view, status in itertools.product(views, (302, 404, 200)):
            url = f"{url_of(sending(own, view))}?status={status}"
            self.assert_kept(Client().get(url), "^own$")
            for response in member.get(url), Client().get(url, HTTP_AUTHORIZATION="Bearer a"):
                self.assertEqual(response.status_code, status)
                self.assert_private(response)
            self.assert_kept(Client().get(url), "^own$")

    def test_own_keys_keep_a_public_page_of_an_object_that_vary_reads(self):
        view = cache_view(vary=lambda request: request.shop.name)(lambda request: HttpResponse(
            [request.shop.name, Draft.objects.count()], headers={**SHARED, "Surrogate-Key": "own"}))

        def with_shop(request):
            request.shop = Product(id=1, name="acme")
            return view(request)

        url = url_of(with_shop)
        for _ in range(2):
            self.assert_kept(Client().get(url), "^own$")

    def test_a_private_page_has_no_other_lifetime(self):
        url = url_of(answering(200, LIFETIMES, vary=lambda: "tenant"))
        for response in Client().get(url), Client().get(url):
            self.assertEqual(response["Cache-Control"], "private")
            self.assert_no_lifetime(response)
        self.assert_kept(Client().get(url_of(answering(200, SHARED, vary=lambda: "tenant"))), "#p")

    def test_a_lifetime_becomes_a_prohibition_and_other_directives_stay(self):
        for name, sent, expected in (
                ("X-Accel-Expires", "0", "0"), ("X-Accel-Expires", "@2000000000", "0"),
                ("Surrogate-Control", "no-store", "no-store"),
                ("Surrogate-Control", 'max-age=30+60, content="ESI/1.0"',
                 'no-store, max-age=0, content="ESI/1.0"'),
                ("CDN-Cache-Control", "private", "no-store, private"),
                ("CDN-Cache-Control", 'public, max-age="9"', "no-store, max-age=0"),
                ("Edge-Control", "!no-store, cache-maxage=1d, dca=esi",
                 "no-store, cache-maxage=0, dca=esi")):
            for view in answering(200, read=str), answering(200, vary=lambda: "tenant"):
                self.assertEqual(Client().get(url_of(sending({name: sent}, view)))[name], expected)
        url = url_of(answering(301, {"Cache-Control": "max-age=9, s-maxage=0"}, str))
        self.assertEqual(Client().get(url)["Cache-Control"], "max-age=9, s-maxage=0, private")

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
        with with_options(enabled=False):
            self.assert_withheld(Client().get(url_of(answering(200, own))))


logging.getLogger("django.request").disabled = True
main()
