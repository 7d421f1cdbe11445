"""nginx's subrequests and internal redirects never change which page is stored or served."""
import re
from contextlib import closing
from http.client import HTTPConnection

from mlctest import PATIENCE
from shop import Page
from sites import Site, invalidate
from world import applied, until

MEMBER = {"Cookie": "member"}


def keyed(name, **options):
    return Page(("Surrogate-Key", name), body=name, **options)


def doorman(*headers, **options):
    page = Page(*headers, body="who", **options)
    page.status = lambda request: 200 if request.headers["Cookie"] == "member" else 401
    return page


class AnyLines:
    def nginx(self, locations, server=""):
        """Each location gets the manual's lines after its own.  All others get those alone."""
        def edit(text):
            block = re.search(r"(?s)location / \{.*?\n    \}", text)[0]
            own = "".join(block.replace("location / {", f"location {name} {{ {lines}")
                          for name, lines in locations.items())
            return self.lines(text.replace(block, f"{server} {own} {block}"))

        nginx = self.gateway("nginx", edit)
        self.define(nginx)
        return nginx

    def assert_for_members(self, nginx, pages, refusal):
        for _ in range(3):
            for page in pages:
                self.assertEqual(nginx.ask(page.path, headers=MEMBER).text, page.body)
                answer = nginx.ask(page.path)
                self.assertIn(refusal, f"{answer.status} {answer.text}")
        self.assertEqual([page.made for page in pages], [1] * len(pages))
        for page in pages:
            applied(invalidate(page.body))
            page.body += "!"
            self.assertEqual(nginx.ask(page.path, headers=MEMBER).text, page.body)

    def test_auth_request(self):
        private, shared = doorman(("Cache-Control", "private")), doorman(("Vary", "Cookie"))
        cases = [([keyed("a"), keyed("b")], lines) for lines in (
            f"auth_request {private.path};", f"auth_request {shared.path};",
            f"auth_request {private.path}; satisfy any; deny all;", "auth_request /constant;")]
        nginx = self.nginx({
            "= /constant": "if ($http_cookie) { return 204; } return 401;",
            **{page.path: lines for pages, lines in cases for page in pages}},
            "add_header Request $request_id;")
        for pages, _ in cases:
            self.assert_for_members(nginx, pages, "401")

    def test_internal_redirects(self):
        who, login = doorman(("Cache-Control", "private")), keyed("login")
        moved, named, tried = keyed("moved"), keyed("named"), keyed("tried")
        guard = f"auth_request {who.path}; error_page 401 ="
        other = self.gateway("nginx", lambda text: text.replace(
            "location / {", "location /page { expires 1h; return 200 login; } location / {"))
        self.lines = lambda text, lines=self.lines: re.sub(
            r"(?s)(location @login .*?proxy_pass )[^;]*", rf"\1http://{other.address}", lines(text))
        nginx = self.nginx({moved.path: f"{guard} {login.path};", named.path: f"{guard} @login;",
                            "@login": "", "@tried": f"{guard} {login.path};"},
                           f"recursive_error_pages on; location {tried.path} "
                           "{ try_files /none @tried; }")
        self.assert_for_members(nginx, [moved, named, tried], "200 login")

    def test_a_verdict_holds_for_its_url_only(self):
        own, other, who = keyed("own"), keyed("other"), keyed("who")
        who.status = lambda request: 200 if request.headers["Asked"] == own.path else 403
        nginx = self.nginx({who.path: "proxy_set_header Asked $request_uri;",
                            **{page.path: f"auth_request {who.path};" for page in (own, other)}})
        self.assertEqual([nginx.ask(page.path).status for page in (own, other, own)],
                         [200, 403, 200])

    def test_a_variable_of_auth_request_in_the_key(self):
        who, page = doorman(("Cache-Control", "private")), keyed("a")
        self.lines = lambda text, lines=self.lines: re.sub(
            "proxy_cache_key [^;]*", r"\g<0>$tenant", lines(text))
        nginx = self.nginx({page.path: f"auth_request {who.path};"
                                       "auth_request_set $tenant $upstream_http_tenant;"})
        for tenant in "abab":
            who.headers, page.body = [("Cache-Control", "private"), ("Tenant", tenant)], tenant
            self.assertEqual(nginx.ask(page.path, headers=MEMBER).text, tenant)
        self.assertEqual(page.made, 2)

    def test_arguments_that_the_site_leaves_out_of_the_key(self):
        page = keyed("a")
        self.lines = lambda text, lines=self.lines: lines(text).replace(
            "ngx.var.request_uri", 'ngx.var.request_uri:match("[^?]*")')
        nginx = self.nginx({}, f"""location /same {{ try_files /none {page.path}?$args; }}
            location /more {{ try_files /none {page.path}?q=$http_q&$args; }}
            location /first {{ try_files /none {page.path}?$args&q=$http_q; }}
            location /twice {{ rewrite ^ {page.path}?q=$http_q&$args last; }}
            location /whole {{ try_files /none {page.path}?q=$http_q$request_uri; }}""")
        cases = [(path, q) for path in ("/more", "/first", "/twice", "/whole") for q in "12"]
        for made, (path, q) in enumerate([(page.path, ""), ("/same", ""), *cases], 1):
            for visitor in range(3):
                self.assertEqual(nginx.ask(f"{path}?from={visitor}", headers={"Q": q}).text, "a")
            self.assertEqual(page.made, made)

    def test_background_updates_of_fragments(self):
        fragments = [keyed(name, max_age=1) for name in "abc"]
        frame = Page(body="".join(f'<!--# include virtual="{f.path}" -->' for f in fragments))
        nginx = self.nginx({}, "ssi on; proxy_cache_background_update on;"
                               "proxy_cache_use_stale updating;")
        self.assertEqual(nginx.ask(frame.path).text, "abc")
        for page in fragments:
            page.body, page.max_age = page.body.upper(), 3600
            page.headers = [("Surrogate-Key", page.body)]

        def is_updated():
            text = nginx.ask(frame.path).text
            self.assertEqual(text.lower(), "abc")
            return text == "ABC"

        until("the updates", is_updated)
        fragments[0].body = "new"
        applied(invalidate("A"))
        self.assertEqual(nginx.ask(frame.path).text, "newBC")

    def test_a_background_update_of_auth_request(self):
        who, page = doorman(("Vary", "Cookie"), max_age=1), keyed("a")
        nginx = self.nginx({page.path: f"auth_request {who.path};"},
                           "proxy_cache_background_update on; proxy_cache_use_stale updating;")
        self.assertEqual(nginx.ask(page.path, headers=MEMBER).text, "a")
        who.status = lambda request: 401

        def is_refused():
            answer = nginx.ask(page.path, headers=MEMBER)
            self.assertTrue(answer.status == 401 or answer.text == "a", answer.text)
            return answer.status == 401

        until("the refusal", is_refused)

    def test_a_stale_verdict_in_an_outage(self):
        who, page = keyed("who", max_age=1), keyed("a")
        nginx = self.nginx({page.path: f"auth_request {who.path};"},
                           "proxy_cache_use_stale http_503;")
        self.assertEqual(nginx.ask(page.path).text, "a")
        who.status = page.status = lambda request: 503

        def has_failed_twice():
            self.assertEqual(nginx.ask(page.path).status, 200)
            return who.made > 2

        until("the stale verdict", has_failed_twice)

    def test_a_verdict_with_its_own_variable_is_updated_beside_the_page(self):
        who, page = keyed("who", max_age=1), keyed("a")
        self.lines = lambda text, lines=self.lines: re.sub(
            rf"(?s)location {who.path} .*?proxy_pass",
            lambda block: re.sub(r"(\$|var\.)page", r"\1verdict", block[0]), lines(text))
        nginx = self.nginx({page.path: f"auth_request {who.path};", who.path: ""},
                           "proxy_cache_background_update on; proxy_cache_use_stale updating;")
        until("an update", lambda: nginx.ask(page.path) and who.made > 1)
        self.assertEqual((nginx.ask(page.path).text, page.made), ("a", 1))

    def test_a_mirror_and_a_background_update(self):
        copy, page = keyed("copy"), keyed("old", max_age=1)
        nginx = self.nginx({page.path: f"mirror {copy.path};"},
                           "proxy_cache_background_update on; proxy_cache_use_stale updating;")
        self.assertEqual(nginx.ask(page.path).text, "old")
        page.body, page.max_age = "new", 3600
        until("the update", lambda: nginx.ask(page.path).text == "new")

    def test_a_subrequest_that_ends_without_the_header_filter(self):
        pages = [keyed("a"), keyed("b")]
        nginx = self.nginx(
            {"= /who": "error_page 404 = @plain; try_files /none =404;",
             **{page.path: "auth_request /who;" for page in pages}},
            "location @plain { if ($http_cookie) { return 204; } return 401; }")
        for _ in range(2):
            for page in pages:
                self.assertEqual(nginx.ask(page.path, headers=MEMBER).text, page.body)
                self.assertEqual(nginx.ask(page.path).status, 401)
                page.body += "!"

    def test_an_emptied_variable_serves_no_page(self):
        page = keyed("a")
        nginx = self.nginx({page.path: "auth_request /open;"},
                           'set $page ""; location = /open { return 204; }')
        with closing(HTTPConnection(nginx.address, timeout=PATIENCE)) as connection:
            connection.request("GET", page.path)
            self.assertEqual(connection.getresponse().read(), b"a")
            connection.request("GET", page.path)
            self.assertRaises(ConnectionError, connection.getresponse)


class Manual(AnyLines, Site):
    lines = staticmethod(str)


class LinesOf18(AnyLines, Site):
    @staticmethod
    def lines(text):
        return re.sub("proxy_cache_key [^;]*", "proxy_cache_key $page", text)
