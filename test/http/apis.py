"""A stand-in for the purge APIs of Fastly, Cloudflare and CloudFront.

It checks secrets, formats and limits, and answers as they do.  CloudFront's
signature is checked by botocore, which is Amazon's own library.
"""
import json
import re
import time
from xml.etree import ElementTree

from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

from world import Handler

PATHS = {"fastly": "/service/S1", "cloudflare": "/client/v4/zones/Z1",
         "cloudfront": "/2020-05-31/distribution/D1"}
KEYS_A_CALL = {"fastly": 256, "cloudflare": 100, "cloudfront": 3000}
EVERYTHING = "/*"


class Account:
    def __init__(self):
        self.password = "secret-1"
        self.calls = []         # The keys of each call that was accepted.
        self.troubles = []      # The statuses to answer next.
        self.refused = set()    # Keys that are called invalid.
        self.references = set()
        self.soft = False
        self.protocol = None    # What TLS has agreed on.
        self.session_token = None
        self.scope = "purge_select purge_all"
        self.tells_scope = True
        self.most = 3000        # Keys in a call.
        self.spared = set()     # Keys that do not get the error.
        self.error = None       # The status and body of every answer.
        self.tokens = 25        # Cloudflare's bucket on its free plan.
        self.filled_at = time.monotonic()
        self.closed_until = 0

    def take_token(self):
        now = time.monotonic()
        self.tokens = min(25, self.tokens + (now - self.filled_at) / 12)
        self.filled_at = now
        if self.tokens < 0.9:
            return False
        self.tokens -= 1
        return True


class Api(Handler):
    def do_GET(self):
        account = self.server.account
        assert self.path == "/tokens/self" and self.headers["Fastly-Key"] == account.password
        self.answer(200 if account.tells_scope else 404, json.dumps({"scope": account.scope}))

    def do_POST(self):
        account = self.account = self.server.account
        account.protocol = self.connection.selected_alpn_protocol()
        body = self.rfile.read(int(self.headers["Content-Length"]))
        kind, action = next((kind, self.path[len(path):]) for kind, path in PATHS.items()
                            if self.path.startswith(path))
        allowed, keys, good = getattr(self, kind)(action, body)
        if account.error and not account.spared & set(keys):
            return self.answer(*account.error)
        if keys == [EVERYTHING] and not {"purge_all", "global"} & set(account.scope.split()):
            return self.answer(403, '{"msg": "You are not authorized"}')
        if not allowed:
            return self.answer(403, f"not accepted: {self.headers}")
        most = min(KEYS_A_CALL[kind], account.most)
        if len(keys) > most or account.refused & set(keys) or not all(
                re.fullmatch(r"[!-+\--~]{1,256}", key) for key in keys):
            return self.answer(400, '{"success": false}')
        if time.monotonic() < account.closed_until or (
                kind == "cloudflare" and not account.take_token()):
            return self.answer(429, '{"success": false}')
        if account.troubles:
            return self.trouble(kind, account.troubles.pop(0))
        account.calls.append(keys)
        self.answer(*good)

    def trouble(self, kind, status):
        if status != 429:
            self.answer(status, '{"success": false}')
        elif kind == "cloudfront":
            self.answer(400, "<ErrorResponse><Error><Code>TooManyInvalidationsInProgress</Code>"
                        "</Error></ErrorResponse>")
        else:
            self.account.closed_until = time.monotonic() + 0.9
            self.answer(429, '{"success": false}', {"Retry-After": 1})

    def fastly(self, action, body):
        assert action in ("/purge", "/purge_all")
        keys = json.loads(body)["surrogate_keys"] if action == "/purge" else [EVERYTHING]
        self.account.soft = self.headers["Fastly-Soft-Purge"] == "1"
        said = dict.fromkeys(keys, "1-2-3") if action == "/purge" else {"status": "ok"}
        return self.headers["Fastly-Key"] == self.account.password, keys, (200, json.dumps(said))

    def cloudflare(self, action, body):
        assert action == "/purge_cache" and self.headers["Content-Type"] == "application/json"
        asked = json.loads(body)
        return (self.headers["Authorization"] == f"Bearer {self.account.password}",
                [EVERYTHING] if asked.get("purge_everything") else asked["tags"],
                (200, json.dumps({"errors": [], "success": True}, indent=2)))

    def cloudfront(self, action, body):
        batch = ElementTree.fromstring(body)
        paths = [path.text for path in batch.iterfind("{*}Paths/{*}Items/{*}Path")]
        reference = batch.findtext("{*}CallerReference")
        assert action == "/invalidation" and reference not in self.account.references
        assert int(batch.findtext("{*}Paths/{*}Quantity")) == len(paths)
        assert all(path[0] in "#/" for path in paths)
        self.account.references.add(reference)
        return (self.is_signed(body), [path.removeprefix("#") for path in paths],
                (201, "<Invalidation><Status>InProgress</Status></Invalidation>"))

    def is_signed(self, body):
        names, signature = re.search(r"Credential=id/.*SignedHeaders=(\S+), *Signature=(\w+)",
                                     self.headers["Authorization"]).groups()
        token = self.account.session_token
        if self.headers["X-Amz-Security-Token"] != token or (
                token and "x-amz-security-token" not in names):
            return False
        request = AWSRequest("POST", f"https://{self.headers['Host']}{self.path}",
                             {name: self.headers[name] for name in names.split(";")}, body)
        request.context["timestamp"] = self.headers["X-Amz-Date"]
        signer = SigV4Auth(Credentials("id", self.account.password), "cloudfront", "us-east-1")
        text = signer.string_to_sign(request, signer.canonical_request(request))
        return signature == signer.signature(text, request)
