"""Gateways beside a site's own configuration, and behind each other."""
import re
import unittest
from contextlib import closing
from http.client import HTTPConnection

from mlctest import PATIENCE
from shop import Gateway, Page
from world import applied, change, commit, define_edge, setup, sql, stat, until

KEY_HEADERS = ("Surrogate-Key", "Cache-Tag", "xkey")
PURGE_ALL = {"xkey-purge-all": "1", "Connection": "mlcache-direct"}
ERROR_PAGE = 'sub vcl_synth { set resp.body = "Sorry"; return (deliver); }\n'
OWN_ACL = """acl purge { "127.0.0.1"; }
    sub vcl_recv { if (req.method == "PURGE" && client.ip ~ purge) { return (purge); } }"""
OWN_IMPORTS = "import purge; import std; import var; import xkey;\n"
VCL_SECRET = 'sub vcl_init { var.global_set("mlcache_secret", "secret-1"); }\n'


def nginx_with(lines):
    return lambda text: text.replace("proxy_cache pages;", f"proxy_cache pages; {lines}")


def plain_proxy(lines):
    return lambda text: re.sub(r"(?s)location = /mlcache.*(proxy_pass)",
                               rf"location / {{ {lines} \1", text)


def invalidate(*keys):
    return commit("SELECT count(mlcache.invalidate(key)) FROM unnest(%s) key", list(keys))


class Site(unittest.TestCase):
    def gateway(self, kind, edit=str, behind=None):
        gateway = Gateway(kind, behind.port, edit) if behind else Gateway(kind, edit=edit)
        self.addCleanup(gateway.kill)
        return gateway

    def define(self, gateway, server="edge", **options):
        define_edge(gateway.kind, gateway.url, server=server, **options)
        self.addCleanup(sql, f"DROP SERVER IF EXISTS {server} CASCADE")
        until("the first purge", lambda: stat("state", server) == "armed")
        applied(change(3000), server)

    def assert_purged_by(self, gateway, page, key):
        self.assertEqual(gateway.ask(page.path).text, page.body)
        gateway.ask(page.path)      # One from before a reload is stored only now.
        old, page.body = page.body, page.body + "!"
        self.assertEqual(gateway.ask(page.path).text, old)
        applied(invalidate(key))
        self.assertEqual(gateway.ask(page.path).text, page.body)

    def assert_keys_work_and_are_hidden(self, gateway):
        page = Page(("xkey", "a,b"), ("xkey", "c"), ("Surrogate-Key", "d"), ("Surrogate-Key", "e"),
                    ("Cache-Tag", "f, g"))
        for key in "abcdefg":
            self.assert_purged_by(gateway, page, key)
        self.assertNotRegex(str(gateway.ask(page.path).headers), "(?i)key|tag: f|mlcache")
        shown = gateway.ask(page.path, headers={"CDN-Loop": "cloudflare"}).headers
        self.assertEqual([re.findall(r"\w+", " ".join(shown.get_all(n))) for n in KEY_HEADERS],
                         [["d", "e"], ["f", "g"], ["a", "b", "c"]])

    def assert_only_mlcache_purges(self, gateway):
        for lines in ("", "proxy_http_version 1.1; proxy_set_header Connection '';",
                      "proxy_http_version 1.1; proxy_set_header Connection $http_connection;"
                      "proxy_set_header X-Forwarded-For $remote_addr;"):
            proxy = self.gateway("nginx", plain_proxy(lines), gateway)
            before = gateway.cached(1)
            self.assertEqual(proxy.ask("/mlcache", "PURGE", PURGE_ALL).status, 403)
            self.assertEqual(gateway.page(1), before)
        self.define(gateway)
        self.assertFalse(setup("secret of edge")["ok"])

    def assert_secret_is_checked(self, gateway):
        self.assertEqual(gateway.ask("/mlcache", "PURGE", PURGE_ALL).status, 403)
        define_edge(gateway.kind, gateway.url, password=None)
        check = setup("server edge")
        self.assertIn("the secret is wrong", check["detail"])
        sql(check["fix"].replace("...", "secret-1"))
        applied(change(1))
        self.assertTrue(setup("secret of edge")["ok"])
        proxy = self.gateway("nginx", plain_proxy(""), gateway)
        applied(define_edge(gateway.kind, proxy.url))


class Varnish(Site):
    def test_beside_the_sites_own_vcl(self):
        varnish = self.gateway("varnish", lambda text: "")
        earlier = [Page((name, name)) for name in KEY_HEADERS]
        picture = Page()
        for page in (*earlier, picture):
            varnish.ask(page.path)
        varnish.load_vcl(lambda text: text + OWN_ACL + ERROR_PAGE)
        self.define(varnish, password=None)
        for page, name in zip(earlier, KEY_HEADERS):
            self.assert_purged_by(varnish, page, name)
        varnish.ask(picture.path)
        self.assertEqual(picture.made, 1)
        self.assert_keys_work_and_are_hidden(varnish)

        # The manual's limit: 8 kB in a line.
        many = " ".join(f"product:{i:06}" for i in range(540))
        self.assert_purged_by(varnish, Page(("Surrogate-Key", many)), "product:000539")
        self.assertEqual(varnish.ask(Page(("Surrogate-Key", f"{many} {many}")).path).status, 503)

        # Varnish 7.2 names itself in Via before vcl_recv.
        for via, status in (("1.1 varnish", 200), ("1.1 proxy, 1.1 varnish", 403)):
            self.assertEqual(varnish.ask("/", "PURGE", {**PURGE_ALL, "Via": via}).status, status)
        self.assert_only_mlcache_purges(varnish)
        varnish.load_vcl(lambda text: text + OWN_IMPORTS + VCL_SECRET + ERROR_PAGE)
        self.assert_secret_is_checked(varnish)

    def test_revalidation_adds_nothing(self):
        varnish = self.gateway("varnish", lambda text: text + """
            sub vcl_backend_response {
                set beresp.http.Indexed = beresp.http.xkey;
                if (beresp.http.Cache-Control == "max-age=1") {
                    set beresp.ttl = 1ms; set beresp.grace = 0s; set beresp.keep = 1h;
                }
            }""")
        self.define(varnish)
        page = Page(("xkey", "own"), ("Surrogate-Key", "a b"), ("Cache-Tag", "c,d"),
                    body="x", max_age=1)
        first = varnish.ask(page.path).headers["Indexed"]
        for page.headers in (page.headers, page.headers[1:], []):
            count = page.revalidated + 3
            until("revalidations",
                  lambda count=count: varnish.ask(page.path) and page.revalidated >= count)
            self.assertEqual(varnish.ask(page.path).headers["Indexed"], first)
        page.headers, page.max_age = [("Surrogate-Key", "new")], 3600
        until("the new key", lambda: "new" in varnish.ask(page.path).headers["Indexed"])
        self.assert_purged_by(varnish, page, "new")

    def test_a_page_is_made_again_after_a_soft_purge(self):
        varnish = self.gateway("varnish")
        self.define(varnish, soft=True)
        page = Page(("Surrogate-Key", "a"), body="same")
        varnish.ask(page.path)
        applied(invalidate("a"))
        until("the refresh", lambda: varnish.ask(page.path) and page.made + page.revalidated > 1)
        self.assertEqual(page.revalidated, 0)

    def test_a_soft_purge_is_no_failure_of_the_backend(self):
        varnish = self.gateway("varnish", lambda text: text + """
            sub vcl_backend_fetch { if (bereq.retries > 0) { return (abandon); } }
            sub vcl_backend_response { set beresp.grace = 0s; set beresp.keep = 1h; }""")
        self.define(varnish, soft=True)
        page = Page(("Surrogate-Key", "a"), body="same")
        varnish.ask(page.path)
        applied(invalidate("a"))
        self.assertEqual((varnish.ask(page.path).status, page.made, page.revalidated), (200, 2, 0))


class Nginx(Site):
    def test_purges_go_on_after_a_maintenance_page(self):
        nginx = self.gateway("nginx")
        self.define(nginx)
        for product, status in ((1, 503), (2, 429)):
            old, errors = nginx.cached(product)[0], stat("errors")
            nginx.reload(lambda text, status=status: text.replace(
                "server {", f"server {{ add_header Retry-After 3600 always; return {status};"))
            version = change(product)
            until("a failure", lambda errors=errors: stat("errors") > errors)
            nginx.reload(str)
            applied(version)
            self.assertEqual(nginx.page(product)[0], old + 1)

    def test_purges_are_repeated_by_default(self):
        nginx = self.gateway("nginx")
        applied(define_edge("nginx", nginx.url, repeat_after=None))
        until("the repetition", lambda: stat("batches") == 2)

    def test_keys_and_secrets(self):
        nginx = self.gateway("nginx")
        self.define(nginx, password=None)
        self.assert_keys_work_and_are_hidden(nginx)

        # The manual's limit: 3 kB of keys.
        many = " ".join(f"product:{i:06}" for i in range(200))
        self.assert_purged_by(nginx, Page(("Surrogate-Key", many)), "product:000199")

        self.assert_only_mlcache_purges(nginx)
        self.assert_secret_is_checked(
            self.gateway("nginx", lambda text: text.replace("purge()", 'purge("secret-1")')))

    def test_rewrites_variants_and_background_updates(self):
        nginx = self.gateway("nginx", lambda text: text.replace("location / {", """location / {
            rewrite ^/api(/.*) $1 break;
            proxy_cache_background_update on; proxy_cache_use_stale updating;"""))
        self.define(nginx)
        for name in "ab":
            page = Page(("Surrogate-Key", name), body=name)
            page.path = f"/api{page.path}"
            self.assert_purged_by(nginx, page, name)

        page = Page()
        for language in 3 * ("de", "en"):
            page.headers = [("Vary", "Accept-Language"), ("Surrogate-Key", f"c {language}")]
            nginx.ask(page.path, headers={"Accept-Language": language})
        self.assertEqual(page.made, 2)
        page.body = "new"
        applied(invalidate("en"))
        self.assertEqual(nginx.ask(page.path, headers={"Accept-Language": "en"}).text, "new")

        # A request on the same connection is read only after the background update.
        page = Page(("Surrogate-Key", "d"), body="first", max_age=1)
        nginx.ask(page.path)
        page.headers, page.body, page.max_age = [("Surrogate-Key", "e")], "second", 3600
        with closing(HTTPConnection(nginx.address, timeout=PATIENCE)) as connection:
            def is_refreshed():
                for path in (page.path, "/1"):
                    connection.request("GET", path)
                    connection.getresponse().read()
                return page.made > 1
            until("the update", is_refreshed)
        page.body = "third"
        applied(invalidate("e"))
        self.assertEqual(nginx.ask(page.path).text, "third")

    def test_hidden_headers(self):
        nginx = self.gateway("nginx", nginx_with(
            "".join(f"proxy_hide_header {name};" for name in KEY_HEADERS)))
        self.define(nginx)
        for name in KEY_HEADERS:
            page = Page((name, "a"))
            self.assert_purged_by(nginx, page, "a")
            self.assertEqual(nginx.ask(page.path, headers={"X-Varnish": "1"}).headers[name], "a")

    def test_keys_that_share_a_hash_leave_a_page_alone(self):
        nginx = self.gateway("nginx", lambda text: text.replace("purges 16m", "purges 64k"))
        self.define(nginx)
        page = Page(("Surrogate-Key", " ".join(f"article:{i}" for i in range(30))))
        nginx.ask(page.path)
        applied(change(1, 3000))
        nginx.ask(page.path)
        self.assertEqual(page.made, 1)
        self.assert_purged_by(nginx, page, "article:29")

    def test_a_dictionary_is_lost(self):
        def sized(pages, purges):
            return lambda text: text.replace("pages 32m", f"pages {pages}m").replace(
                "purges 16m", f"purges {purges}m").replace("location / {", """
                location = /flush { content_by_lua_block { ngx.shared.mlcache_purges:flush_all() } }
                location = /late { content_by_lua_block {
                    ngx.req.read_body() require("mlcache_nginx").purge() } }
                location / {""")

        nginx = self.gateway("nginx", sized(1, 1))
        self.define(nginx)
        page = Page(("Surrogate-Key", "a"))
        for lose in (lambda: nginx.reload(sized(1, 2)), lambda: nginx.ask("/flush"),
                     lambda: nginx.reload(sized(2, 2))):
            for _ in range(3):
                self.assert_purged_by(nginx, page, "a")
            lose()
        self.assert_purged_by(nginx, page, "a")
        made = page.made
        nginx.reload(sized(2, 2))
        nginx.ask(page.path)
        self.assertEqual(page.made, made)

        # A worker from before the reload takes a purge, and has only one of the dictionaries.
        for sizes in ((2, 1), (1, 1)):
            with closing(HTTPConnection(nginx.address, timeout=PATIENCE)) as late:
                late.request("PURGE", "/late", headers={
                    "xkey-purge": "a", "Connection": "mlcache-direct",
                    "Content-Length": "1", "Expect": "100-continue"})
                self.assertIn(b"100 Continue", late.sock.recv(100))
                nginx.reload(sized(*sizes), staying=1)
                self.assertEqual(nginx.ask(page.path).text, page.body)
                page.body += "!"
                late.send(b".")
                self.assertEqual(late.getresponse().status, 200)
            self.assertEqual(nginx.ask(page.path).text, page.body)

    def test_ssi_fragments_are_pages_of_their_own(self):
        varnish = self.gateway("varnish")
        fragments = [Page(("Surrogate-Key", name), body=name) for name in ("left", "right")]
        includes = "".join(f'<!--# include virtual="{page.path}" -->' for page in fragments)
        frames = [Page(("Surrogate-Key", "frame"), body=f"{i}{includes}") for i in range(2)]
        nginx = self.gateway("nginx", lambda text: text.replace("location / {", f"""
            location = /static {{ ssi on; default_type text/html; return 200 '2{includes}'; }}
            location / {{ ssi on;"""), varnish)
        self.define(nginx)
        paths = ["/static", *(frame.path for frame in frames)]
        self.assertEqual([nginx.ask(path).text for path in paths],
                         ["2leftright", "0leftright", "1leftright"])
        fragments[0].body = "new"
        varnish.ask("/", "PURGE", {"xkey-purge": "left", "Connection": "mlcache-direct"})
        self.assertEqual(nginx.ask(paths[1]).text, "0leftright")
        applied(invalidate("left"))
        self.assertEqual([nginx.ask(path).text for path in paths],
                         ["2newright", "0newright", "1newright"])


class Chains(Site):
    def check(self, front, back, **options):
        self.define(front)
        self.define(back, "back", **options)
        self.assertNotRegex(str(front.ask("/1").headers), "(?i)key")

        # The front is purged first, and fetches the old pages again.
        sql("SELECT mlcache.pause('back')")
        until("the pause", lambda: stat("state", "back") == "paused")
        old = [front.cached(product)[0] for product in (1, 2, 3)]
        applied(change(1, 3))
        self.assertEqual([front.page(product)[0] for product in (1, 2, 3)], old)
        sql("SELECT mlcache.resume('back')")
        until("new pages", lambda: [front.page(p)[0] - 1 for p in (1, 2, 3)] == old)

    def test_nginx_before_varnish(self):
        back = self.gateway("varnish")
        self.check(self.gateway("nginx", behind=back), back, repeat_after=300, soft=True)

    def test_the_sites_own_grace_is_not_for_a_cache_in_front(self):
        back = self.gateway("varnish", lambda text: text + "sub vcl_recv { set req.grace = 5m; }")
        self.define(back, soft=True)
        old = back.cached(1)[0]
        applied(change(1))
        self.assertEqual(int(back.ask("/1", headers={"X-Vinyl": "1"}).text.split()[0]), old + 1)

    def test_in_an_outage_a_cache_in_front_gets_a_stale_page_but_may_not_keep_it(self):
        back = self.gateway("varnish", lambda text: text + """
            sub vcl_backend_response { set beresp.grace = 1h; }""")
        self.define(back, soft=True)
        front = self.gateway("nginx", nginx_with(
            "proxy_ignore_headers Cache-Control; proxy_cache_valid 1h;"), back)
        page = Page(("Surrogate-Key", "a"), ("Surrogate-Control", "max-age=99"), body="old")
        back.ask(page.path)
        back.set_health("sick")
        page.body = "new"
        applied(invalidate("a"))
        stale = front.ask(page.path)
        self.assertEqual((stale.text, stale.headers["Cache-Control"],
                          stale.headers["Surrogate-Control"]),
                         ("old", "no-store, private, max-age=0", "no-store, max-age=0"))
        back.set_health("healthy")
        until("the new page", lambda: front.ask(page.path).text == "new")

    def test_a_varnish_under_another_name_gets_the_keys(self):
        back = self.gateway("nginx")
        self.assertIn("Surrogate-Key", back.ask("/1", headers={"X-Vinyl": "1"}).headers)
        front = self.gateway("varnish", lambda text: text + """
            sub vcl_backend_fetch { unset bereq.http.X-Varnish; }""", back)
        self.check(front, back)

    def test_varnish_before_nginx(self):
        back = self.gateway("nginx")
        self.check(self.gateway("varnish", behind=back), back)
