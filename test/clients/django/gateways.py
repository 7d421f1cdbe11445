"""What cache_view tells HTTP caches, for each status and each header that gives a lifetime."""
import asyncio
import itertools
import logging

from common import Case, start
from mlctest import main

Case.session = sql = start("gateways", 'ROOT_URLCONF = "__main__"')

if True:    # models can be imported only now
    from asgiref.sync import sync_to_async
    from blog.models import Draft
    from django.conf import settings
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


class Gateways(Case):
    def assert_withheld(self, response, control="no-store, private"):
        self.assertEqual(response["Cache-Control"], control)
        self.assertEqual([name for name in LIFETIMES if name in response], [])
        self.assertNotIn("#p", response.get("Surrogate-Key", ""))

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
        self.assert_withheld(Client().get(url_of(answering(304, SHARED))), "private")

    def test_the_response_to_an_exception_is_withheld(self):
        def missing(*_):
            raise Http404(Product.objects.count())

        async def later(_):
            await sync_to_async(missing)()

        for view in (answering(200, read=missing), cache_view(vary=())(later),
                     answering(200, vary=lambda request: missing())):
            url = url_of(view)
            self.assert_withheld(Client().get(url))
            self.assert_withheld(asyncio.run(AsyncClient().get(url)))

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
