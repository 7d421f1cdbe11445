"""What the CDNs are sent, over TLS, and what happens when they refuse."""
import os
import ssl
import subprocess
import unittest

import psycopg2

from apis import EVERYTHING, PATHS, Account, Api
from world import (applied, change, commit, define_edge, finds, log, serve, setup_is_ok, sql, stat,
                   until)

subprocess.run("openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=api"
               " -addext subjectAltName=IP:127.0.0.1 -keyout api.key -out api.crt".split(),
               check=True, capture_output=True)
TLS = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
TLS.load_cert_chain("api.crt", "api.key")


class AnyCdn:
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
        return sorted(key for call in self.account.calls for key in call)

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

    def test_a_refused_key_stops_nothing(self):
        self.account.refused = {"product:1"}
        applied(change(1))
        applied(change(2))
        self.assertEqual(self.account.calls, [[EVERYTHING], ["product:2"]])

    def test_a_rotated_secret_loses_nothing_and_is_not_shown(self):
        self.account.password = "secret-2"
        change(1)
        until("the finding", lambda: finds("HTTP cache down"))
        findings = sql("SELECT json_agg(h)::text FROM mlcache.health() h")
        self.assertNotIn("secret-1", log() + findings)
        applied(commit("ALTER USER MAPPING FOR PUBLIC SERVER edge"
                       " OPTIONS (SET password 'secret-2')"))
        self.assertEqual(self.purged(), ["product:1"])
        self.assertTrue(setup_is_ok())


class Fastly(AnyCdn, unittest.TestCase):
    kind = "fastly"
    calls_for_600 = 3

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


class Options(unittest.TestCase):
    def test_bad_ones_are_refused(self):
        url = f"http://127.0.0.1:{serve(Api).server_port}"
        for name, value in (("kind", "squid"), ("url", "file:///nowhere"), ("url", "http://"),
                            ("url", url.replace("//", "//me:pw@")), ("soft", True), ("rate", 0),
                            ("stream", 10), ("all_key", "")):
            with self.assertRaisesRegex(psycopg2.Error, f'option "{name}"'):
                define_edge(**{"kind": "nginx", "url": url, "password": "none", name: value})
