"""Tells HTTP caches whether they may keep a response of cache_view()."""
import re
import weakref
from typing import Any, Callable

from django.utils.cache import patch_cache_control, patch_vary_headers

from ._settings import say_once

KEY_HEADERS = ("Surrogate-Key", "Cache-Tag", "xkey")
SHARING = {"public", "s-maxage"}    # directives of Cache-Control
SECONDS = re.compile(r'(^@?|(?<==)"?)\d[\w+]*"?')   # as in 60, max-age=30+60 or cache-maxage=1d
MOST_KEYS = 20      # of ours in one response; nginx answers 502 beyond 4 kB of headers

# By request: one for each cached view that it has reached, such as a second in handler404.
_verdicts: "weakref.WeakKeyDictionary[Any, list[Verdict]]" = weakref.WeakKeyDictionary()


def words(response: Any, header: str) -> list[str]:
    return [word.strip() for word in response.get(header, "").split(",") if word.strip()]


def directives(response: Any) -> set[str]:
    return set(map(_name_of, words(response, "Cache-Control")))


def _name_of(directive: str) -> str:
    return directive.partition("=")[0].lower()


def _has_own_keys(response: Any) -> bool:
    return any(key.partition(":")[0] != "#p"
               for header in KEY_HEADERS for key in _keys_in(response, header))


def _keys_in(response: Any, header: str) -> list[str]:
    return re.findall(r"[^\s,]+", response.get(header, ""))


class Verdict:
    """What a cached view asks of the final response, which may be another than its own.

    Decorators and middleware may change headers after cache_view(), or replace the response.  So
    conclude() applies it after them all.  It forbids, unless a method has said otherwise.
    """

    def __init__(self, request: Any, label: str) -> None:
        self.label = label
        self.is_by_user = False     # has the view's scope read the user?
        self.is_of_user = False     # does its key hold a user?
        self.is_withheld = True
        self.needs_own_keys = False
        self.is_missing = False     # has the view answered 404?
        self.is_private = False
        self.vary: list[str] = []
        self.keys: list[str] = []
        self.if_kept: Callable[[], object] = lambda: None
        _verdicts.setdefault(request, []).append(self)

    def withhold(self, response: Any) -> None:
        _forbid(response)

    def release(self, response: Any, keys: list[str], if_kept: Callable[[], object],
                reads_cookies: bool) -> None:
        """A shared cache may keep the response under these keys, unless it is private.

        if_kept is called if the response ends up with a lifetime that only shared caches read.
        """
        _add_keys(response, keys)
        self.allow(response)
        self.keys, self.if_kept = keys, if_kept
        if not reads_cookies:
            # It has only looked for a login, and found none.  The site may show that to anyone.
            self.vary = [name for name in self.vary if name.lower() != "cookie"]

    def allow(self, response: Any, needs_own_keys: bool = False) -> None:
        """A shared cache may keep the final response, if that is as private as this one."""
        self.is_withheld, self.needs_own_keys = False, needs_own_keys
        self.is_missing = response.status_code == 404
        self.is_private = "private" in directives(response)
        self.vary = words(response, "Vary")


def conclude(request: Any, response: Any) -> Any:
    """Takes the response after all middleware, and returns it."""
    verdicts = _verdicts.pop(request, None)
    if not verdicts:
        return response
    for verdict in verdicts:
        _keep_visitors_apart(response, verdict)
    # The keys of a 304 would replace those of the stored page.
    is_purged = response.status_code == 304 or _give_keys(response, verdicts)
    if not is_purged or any(verdict.is_withheld for verdict in verdicts):
        _forbid(response)
    elif "private" in directives(response):
        _keep_private(response, verdicts[-1].label)
    elif _shared_lifetimes(response):
        for verdict in verdicts:
            verdict.if_kept()
    return response


def _keep_visitors_apart(final: Any, verdict: Verdict) -> None:
    """The site may have assigned its own Vary or Cache-Control.

    Only "public" overrides ours, and not for the page of one user.
    """
    vary = verdict.vary
    if verdict.is_of_user:
        patch_cache_control(final, private=True)
    if "public" not in directives(final):
        if verdict.is_private:
            patch_cache_control(final, private=True)
        if verdict.is_by_user:      # "private" would cost it the hits of anonymous visitors too
            vary = [*vary, "Authorization", "Cookie"]
    if final.status_code == 304 and not final.has_header("Vary"):
        return      # it leaves that of the stored page
    if vary:
        patch_vary_headers(final, list(dict.fromkeys(vary)))


def _give_keys(final: Any, verdicts: list[Verdict]) -> bool:
    """Adds the views' keys.  Returns whether the response then has all that it needs."""
    keys = list(dict.fromkeys(key for verdict in verdicts for key in verdict.keys))
    if len(keys) > MOST_KEYS:
        say_once(f"a page calls too many cached views, such as {verdicts[-1].label}, to carry "
                 "their surrogate keys.  Put cache_view() on the page itself.")
        return _has_own_keys(final)
    _add_keys(final, keys)
    # After a 404, middleware may look for a redirect or a flatpage.  That is not recorded.
    if final.status_code == 404 or verdicts[-1].is_missing:
        return _has_own_keys(final)
    return _has_own_keys(final) or not any(verdict.needs_own_keys for verdict in verdicts)


def _add_keys(response: Any, keys: list[str]) -> None:
    for header, separator in ("Surrogate-Key", " "), ("Cache-Tag", ","):
        if new := [key for key in keys if key not in _keys_in(response, header)]:
            response[header] = separator.join(filter(None, [response.get(header), *new]))


def _keep_private(response: Any, label: str) -> None:
    if names := _shared_lifetimes(response):
        say_once(f"{label} is private, so HTTP caches do not keep it despite its {min(names)}.  "
                 'Add shared=True if it is the same for all users, and send "Cache-Control: public"'
                 " if those caches can tell its tenants apart.")
    _end_lifetimes(response)


def _forbid(response: Any) -> None:
    # Fastly may obey only "private".  Browsers may keep a redirect or an error, as the site says.
    added = ["no-store", "private"] if response.status_code == 200 else ["private"]
    kept = [word for word in words(response, "Cache-Control")
            if _name_of(word) not in {*SHARING, *added} or word == "s-maxage=0"]
    response["Cache-Control"] = ", ".join(kept + added)
    _end_lifetimes(response)


def _lifetime_headers(response: Any) -> list[str]:
    """Those that some cache obeys in place of Cache-Control."""
    names = [name.lower() for name, _ in response.items()]
    return [name for name in names
            if name in ("surrogate-control", "x-accel-expires", "edge-control")
            or name.endswith("-cache-control")]     # as CDN-Cache-Control, RFC 9213


def _shared_lifetimes(response: Any) -> list[str]:
    """Names what gives it a lifetime above 0 that only shared caches read."""
    values = {name: response[name] for name in _lifetime_headers(response)}
    values.update({"s-maxage": word for word in words(response, "Cache-Control")
                   if _name_of(word) == "s-maxage"})
    return [name for name, value in values.items() if SECONDS.sub("0", value) != value]


def _end_lifetimes(response: Any) -> None:
    """The headers stay, since without them a gateway falls back to a lifetime of its own."""
    for header in _lifetime_headers(response):
        if header == "x-accel-expires":
            response[header] = "0"
            continue
        # Akamai's "!no-store" allows.  Others, such as content="ESI/1.0", are still needed.
        kept = [SECONDS.sub("0", word) for word in words(response, header)
                if word.lower() not in ("public", "no-store") and not word.startswith("!")]
        response[header] = ", ".join(["no-store", *kept])
