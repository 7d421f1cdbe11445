"""Tells HTTP caches whether they may keep a response of cache_view()."""
import re
import weakref
from typing import Any, Callable

from django.conf import settings
from django.utils.cache import patch_cache_control, patch_vary_headers

from ._settings import say_once

KEY_HEADERS = ("Surrogate-Key", "Cache-Tag", "xkey")
SHARING = {"public", "s-maxage"}    # directives of Cache-Control
NO_TENANT = re.compile("accept.*|cookie|origin|user-agent", re.I)   # usual in Vary, on any site
FALLBACKS = ("FlatpageFallbackMiddleware", "RedirectFallbackMiddleware")

# By request: one for each cached view that it has reached, such as a second in handler404.
_verdicts: "weakref.WeakKeyDictionary[Any, list[Verdict]]" = weakref.WeakKeyDictionary()


def words(response: Any, header: str) -> list[str]:
    return [word.strip() for word in response.get(header, "").split(",") if word.strip()]


def directives(response: Any) -> set[str]:
    return set(map(_name_of, words(response, "Cache-Control")))


def _name_of(directive: str) -> str:
    return directive.partition("=")[0].lower()


def _has_own_keys(response: Any) -> bool:
    return any(key.partition(":")[0] != "#p" for key in _all_keys(response))


def _all_keys(response: Any) -> set[str]:
    return {key for header in KEY_HEADERS for key in _keys_in(response, header)}


def _keys_in(response: Any, header: str) -> list[str]:
    return re.findall(r"[^\s,]+", response.get(header, ""))


class Verdict:
    """Whether shared caches may keep a view's response, or whichever takes its place.

    Decorators and middleware may add headers after cache_view(), or replace the response.  So
    the last step comes after them all.  It forbids, unless a method has said otherwise.
    """

    def __init__(self, request: Any, label: str) -> None:
        self.label = label
        self.is_by_user = False     # has the view's scope read the user?
        self.last_step: Callable[[Any], None] = _forbid
        _verdicts.setdefault(request, []).append(self)

    def withhold(self, response: Any) -> None:
        _forbid(response)

    def release(self, response: Any, keys: list[str], if_kept: Callable[[], object]) -> None:
        """A shared cache may keep the response under these keys, unless it is private.

        if_kept is called if the response ends up with a lifetime that only shared caches read.
        """
        _add_keys(response, keys)
        pass_on, label = _heritage(response, keys), self.label
        was_missing = response.status_code == 404

        def last_step(final: Any) -> None:
            if was_missing and _is_looked_up(final) and _all_keys(final) <= set(keys):
                _forbid(final)
                return
            pass_on(final)
            if "private" in directives(final):
                _keep_private(final, label)
            elif "s-maxage" in directives(final) or _lifetime_headers(final):
                if_kept()

        self.last_step = last_step

    def leave_to_own_keys(self, response: Any) -> None:
        """A shared cache may keep the response if the site gives it keys, unless it is private."""
        pass_on, label = _heritage(response, []), self.label

        def last_step(final: Any) -> None:
            pass_on(final)
            if final.status_code != 304 and not _has_own_keys(final):
                _forbid(final)
            elif "private" in directives(final):
                _keep_private(final, label)

        self.last_step = last_step

    def leave(self) -> None:
        """The site's own headers decide."""
        self.last_step = lambda final: None


def conclude(request: Any, response: Any) -> Any:
    """Takes the response after all middleware, and returns it."""
    for verdict in _verdicts.pop(request, ()):
        verdict.last_step(response)
        if verdict.is_by_user:
            _vary_by_token(response)
    return response


def _is_looked_up(final: Any) -> bool:
    """Does the answer to a view's 404 depend on what middleware has read?  That is not recorded."""
    if final.status_code == 404:    # a new row of theirs would replace it
        return any(name.endswith(FALLBACKS) for name in settings.MIDDLEWARE)
    return bool(final.status_code != 304)


def _vary_by_token(final: Any) -> None:
    """For a session, Django adds Cookie.  "private" would cost such a site its hits."""
    vary = words(final, "Vary")
    if "public" in directives(final) or not all(map(NO_TENANT.fullmatch, vary)):
        return      # the site tells its visitors apart
    if vary or final.status_code != 304:    # a 304 without Vary leaves that of the stored page
        patch_vary_headers(final, ["Authorization"])


def _add_keys(response: Any, keys: list[str]) -> None:
    for header, separator in ("Surrogate-Key", " "), ("Cache-Tag", ","):
        if new := [key for key in keys if key not in _keys_in(response, header)]:
            response[header] = separator.join(filter(None, [response.get(header), *new]))


def _heritage(response: Any, keys: list[str]) -> Callable[[Any], None]:
    """Returns a function that gives the keys to the final response.

    If that is a replacement, it gets Vary and "private" too.
    """
    original = weakref.ref(response)    # a response may hold its request
    vary, is_private = words(response, "Vary"), "private" in directives(response)

    def pass_on(final: Any) -> None:
        # The headers of a 304 would replace those of the stored page.
        if final.status_code == 304:
            return
        _add_keys(final, keys)      # the site may have assigned its own to the header
        if final is original():
            return
        if vary:
            patch_vary_headers(final, vary)
        if is_private and "public" not in directives(final):
            patch_cache_control(final, private=True)

    return pass_on


def _keep_private(response: Any, label: str) -> None:
    if names := _lifetime_headers(response):
        say_once(f"{label} is private, so HTTP caches do not get its {min(names)}.  "
                 'Send "Cache-Control: public" if they can tell its visitors apart.')
    _remove_lifetimes(response)


def _forbid(response: Any) -> None:
    # Fastly may obey only "private".  Browsers may keep a redirect or an error, as the site says.
    added = ["no-store", "private"] if response.status_code == 200 else ["private"]
    kept = [word for word in words(response, "Cache-Control")
            if _name_of(word) not in {*SHARING, *added}]
    response["Cache-Control"] = ", ".join(kept + added)
    _remove_lifetimes(response)


def _lifetime_headers(response: Any) -> list[str]:
    """Those that some cache obeys in place of Cache-Control."""
    names = [name.lower() for name, _ in response.items()]
    return [name for name in names
            if name in ("surrogate-control", "x-accel-expires", "edge-control")
            or name.endswith("-cache-control")]     # as CDN-Cache-Control, RFC 9213


def _remove_lifetimes(response: Any) -> None:
    processing = [word for word in words(response, "Surrogate-Control")
                  if _name_of(word) == "content"]   # as content="ESI/1.0"
    for header in _lifetime_headers(response):
        del response[header]
    if processing:
        response["Surrogate-Control"] = ", ".join(["no-store", *processing])
