"""Tells HTTP caches whether they may keep a response of cache_view()."""
import weakref
from typing import Any, Callable

KEY_HEADERS = ("Surrogate-Key", "Cache-Tag", "xkey")
SHARING = {"public", "s-maxage"}    # directives of Cache-Control

# By request: the last step of its response.  Decorators and middleware may add headers after
# cache_view(), and the response to an exception is made only there.
_last_steps: "weakref.WeakKeyDictionary[Any, Callable[[Any], None]]" = weakref.WeakKeyDictionary()


def words(response: Any, header: str) -> list[str]:
    return [word.strip() for word in response.get(header, "").split(",") if word.strip()]


def directives(response: Any) -> set[str]:
    return set(map(_name_of, words(response, "Cache-Control")))


def _name_of(directive: str) -> str:
    return directive.partition("=")[0].lower()


def has_keys(response: Any) -> bool:
    return any(response.get(header) for header in KEY_HEADERS)


def withhold(request: Any, response: Any = None) -> None:
    """No shared cache may keep the response, or whichever takes its place."""
    _last_steps[request] = _forbid
    if response is not None:
        _forbid(response)


def release(request: Any, response: Any, keys: list[str], if_kept: Callable[[], object]) -> None:
    """A shared cache may keep the response under these keys, unless it is private.

    if_kept is called if the response ends up with a lifetime that only shared caches read.
    """
    def last_step(final: Any) -> None:
        if "private" in directives(final):
            _remove_lifetimes(final)
        elif "s-maxage" in directives(final) or _lifetime_headers(final):
            if_kept()

    _last_steps[request] = last_step
    for header, separator in ("Surrogate-Key", " "), ("Cache-Tag", ","):
        response[header] = separator.join(filter(None, [response.get(header), *keys]))


def leave(request: Any) -> None:
    """The view's own headers decide."""
    _last_steps.pop(request, None)


def conclude(request: Any, response: Any) -> Any:
    """Takes the response after all middleware, and returns it."""
    if step := _last_steps.pop(request, None):
        step(response)
    return response


def _forbid(response: Any) -> None:
    # Fastly may obey only "private".  In a 304, "no-store" would cost browsers their copy.
    added = ["private"] if response.status_code == 304 else ["no-store", "private"]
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
