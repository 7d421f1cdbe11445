"""What the CDNs are sent, over TLS, and what happens when they refuse."""
import os
import ssl
import subprocess
import unittest
from urllib.parse import quote

import psycopg2

from apis import EVERYTHING, PATHS, Account, Api
from shop import SHOP
from world import (PROXY, Proxy, advice_ends, applied, change, commit, define_edge, finds, log,
                   serve, setup, setup_is_ok, sql, stat, until)

subprocess.run("openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=api"
               " -addext subjectAltName=IP:127.0.0.1 -keyout api.key -out api.crt".split(),
               check=True, capture_output=True)
TLS = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
TLS.load_cert_chain("api.crt", "api.key")
TLS.set_alpn_protocols(["h2", "http/1.1"])
PROBE = "mlcache:probe"


class Cdn:
    options = {}

    def setUp(self):
        self.define()

    def define(self, **options):
        server = serve(Api, TLS)
        self.account = server.account = Account()
        self.url = f"https://127.0.0.1:{server.server_port}{PATHS[self.kind]}"
        applied(define_edge(self.kind, self.url, tls_ca_file=os.path.abspath("api.crt"),
                            **self.options, **options))
        self.assertEqual(self.account.calls, [[options.get("all_key", EVERYTHING)]])
        self.account.calls.clear()

    def purged(self):
        return sorted(key for call in self.account.calls for key in call if key != PROBE)


class AnyCdn(Cdn):
    def test_keys_are_gathered_up_to_the_limit(self):
        applied(change(1, 600))
        self.assertEqual(self.purged(), sorted(f"product:{i}" for i in range(1, 601)))
        self.assertEqual(len(self.account.calls), self.calls_for_600)
        self.assertEqual(stat("ARRAY[invalidated, errors]"), [600, 0])

    def test_text_stays_text(self):
        applied(commit("SELECT mlcache.invalidate_tag(%s), mlcache.invalidate(repeat('x', 300))",
                       '<"a\\&b">,\r\n'))
        self.assertEqual(self.purged(), ['<"a\\&b">%2C%0D%0A', 256 * "x"])

    def test_it_waits_as_asked_and_tries_again(self):
        self.account.troubles = [429, 503, 500]
        applied(change(1))
        self.assertEqual(self.purged(), ["product:1"])
        self.assertEqual(stat("errors"), 3)

    def test_vary_is_warned_of(self):
        check = setup("Vary at edge") or {"ok": True, "detail": ""}
        self.assertTrue(check["ok"])
        self.assertEqual("each other's pages" in check["detail"], self.kind != "fastly")

    def test_a_refused_key_stops_nothing(self):
        self.account.refused = {"product:1"}
        applied(change(1))
        applied(change(2))
        self.assertEqual(self.account.calls, [[PROBE], [EVERYTHING], ["product:2"]])

    def test_a_400_about_the_token_is_told_and_empties_nothing(self):
        body, words = self.bad_token
        self.account.error = (400, body)
        version = change(1, 3)
        until("some failures", lambda: stat("errors") > 4)
        self.assertEqual(stat("last_error"),
                         f"A purge was answered with status 400. It says: {words}")
        self.assertIn("USER MAPPING", setup("server edge")["fix"])
        self.account.error = None
        applied(version)
        self.assertEqual(self.purged(), ["product:1", "product:2", "product:3"])

    def test_a_rotated_secret_loses_nothing_and_is_not_shown(self):
        self.account.password = "secret-2"
        change(1)
        until("the finding", lambda: finds("HTTP cache down"))
        findings = sql("SELECT json_agg(h)::text FROM mlcache.health() h")
        self.assertIn("It says: not accepted", findings)
        self.assertNotIn("secret-1", log() + findings + stat("last_error"))
        advice_ends("HTTP cache down", "secret-2")
        self.assertEqual(self.purged(), ["product:1"])
        self.assertTrue(setup_is_ok())


class Fastly(AnyCdn, unittest.TestCase):
    kind = "fastly"
    calls_for_600 = 3
    bad_token = ('{"msg":"Bad request", "detail": "Token \\"1\\" is bad"}',
                 'Bad request: Token "1" is bad')

    def test_the_advice_for_a_missing_secret(self):
        # The relay may make one more call with the old secret, which must not get through.
        self.account.password = "secret-2"
        sql("DROP USER MAPPING FOR PUBLIC SERVER edge")
        change(1)
        advice_ends("HTTP cache down", "secret-2")

    def test_a_token_that_may_not_purge_all_is_found(self):
        for scope, ok in (("purge_select", False), ("global:read purge_select", False),
                          ("global:read global", True), ("purge_all purge_select", True)):
            self.account.scope = scope
            self.assertEqual(setup_is_ok(), ok, scope)
        self.assertEqual(self.purged(), [])
        self.account.scope, self.account.tells_scope = "purge_select", False
        sql("SELECT mlcache.invalidate_pattern('*')")
        until("the state", lambda: stat("state") == "down")
        check = setup("server edge")
        self.assertIn("all pages was answered with status 403", check["detail"])
        self.account.tells_scope = True
        sql(check["fix"].split("pages: ")[1])
        self.assertTrue(setup_is_ok())

    def test_a_list_that_is_too_long_goes_by_halves(self):
        self.account.most = 30
        applied(change(1, 200))
        self.assertEqual(self.purged(), sorted(f"product:{i}" for i in range(1, 201)))

    def test_one_refusal_blames_no_key(self):
        self.account.troubles = [400]
        applied(change(1))
        self.assertEqual(self.purged(), ["product:1"])

    def test_http_2_is_not_offered(self):
        """After a timeout, libcurl would go on using a silent connection of that kind."""
        self.assertEqual(self.account.protocol, "http/1.1")

    def test_soft_and_all_key(self):
        self.define(soft=True, all_key="shop")
        self.assertTrue(self.account.soft)

    def test_an_unknown_authority_gets_no_secret(self):
        define_edge(self.kind, self.url)
        until("the state", lambda: stat("state") == "down")
        self.assertIn("certificate", stat("last_error"))
        self.assertEqual(self.account.calls, [])


class Cloudflare(AnyCdn, unittest.TestCase):
    kind = "cloudflare"
    calls_for_600 = 6
    bad_token = ('{"success":false,"errors":[{"code":6003,"message":"Invalid request headers",'
                 '"error_chain":[{"code":6111,"message":"Invalid format for Authorization header"}]'
                 '}],"messages":[],"result":null}',
                 "Invalid request headers: Invalid format for Authorization header")

    def test_the_bucket_is_never_overdrawn(self):
        applied(change(1, 2500))
        self.assertEqual((len(self.purged()), stat("errors")), (2500, 0))

    def test_status_200_without_success_is_a_failure(self):
        self.account.troubles = [200]
        applied(change(1))
        self.assertEqual(self.purged(), ["product:1"])


class Cloudfront(AnyCdn, unittest.TestCase):
    kind = "cloudfront"
    calls_for_600 = 4
    options = {"rate": 6000}
    bad_token = ("<ErrorResponse><Error><Code>ExpiredToken</Code>\n"
                 "<Message>It has expired</Message></Error></ErrorResponse>",
                 "ExpiredToken: It has expired")

    def test_an_error_that_names_the_token_blames_no_key(self):
        self.account.error, self.account.spared = (400, self.bad_token[0]), {PROBE, EVERYTHING}
        change(1)
        until("some failures", lambda: stat("errors") > 4 or self.purged())
        self.assertEqual(self.purged(), [])

    def test_a_session_token_is_signed_and_not_shown(self):
        token = self.account.session_token = "Zq7/Xk2+" * 150
        sql("ALTER USER MAPPING FOR PUBLIC SERVER edge OPTIONS (ADD session_token %s)", token)
        applied(change(1))
        self.assertEqual(self.purged(), ["product:1"])
        self.account.error = (403, f"<Message>bad {token[3:30]} {quote(token[:30], '+')}</Message>")
        self.assertRegex(setup("server edge")["detail"], r"bad \*+ \*+$")
        self.account.error, self.account.session_token = None, "next"
        change(2)
        advice_ends("HTTP cache down", "secret-1", "id", "next")

    def test_rules_that_name_no_servers_are_named(self):
        sql("CREATE TABLE part (id int PRIMARY KEY);"
            "SELECT mlcache.attach('part', 'part:{id}', servers => '{redis,edge}')")
        self.addCleanup(sql, "DROP TABLE part")
        check = setup("rules of edge")
        self.assertFalse(check["ok"])
        self.assertRegex(check["detail"], "billed.*: 'product:{id}'.$")


class Options(unittest.TestCase):
    def test_a_proxy_is_used_only_when_asked_for(self):
        url = f"http://127.0.0.1:{SHOP}"
        define_edge("varnish", f"{url}/direct")
        self.assertIn("not confirmed", setup("server edge")["detail"])
        for path, proxy in (("named", PROXY), ("inherited", "environment")):
            applied(define_edge("varnish", f"{url}/{path}", proxy=proxy))
        self.assertEqual(set(Proxy.asked), {f"{url}/named", f"{url}/inherited"})

    def test_bad_ones_are_refused(self):
        url = f"http://127.0.0.1:{serve(Api).server_port}"
        for name, value in (("kind", "squid"), ("url", "file:///nowhere"), ("url", "http://"),
                            ("url", url.replace("//", "//me:pw@")), ("soft", True), ("rate", 0),
                            ("stream", 10), ("all_key", ""), ("proxy", "127.0.0.1")):
            with self.assertRaisesRegex(psycopg2.Error, f'option "{name}"'):
                define_edge(**{"kind": "nginx", "url": url, "password": "none", name: value})
