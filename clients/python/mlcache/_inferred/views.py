"""What tells one view from another, and the same view's instances from each other."""
import functools
from typing import Any

from django.http import HttpRequest
from django.views import View

from .._recorder import Recorder
from .._stable import Opaque, name_of, state_of
from ..django._views import is_usual
from .fingerprint import Fingerprint


class ViewFingerprint(Fingerprint):
    def __init__(self, recorder: Recorder, label: str, has_scope: bool, request: Any) -> None:
        super().__init__(recorder, label, has_scope)
        self.request = request
        self.is_personal = False    # has it got state that the URL does not show?
        self.attribute = ""         # of that state, while it is spelled

    def other(self, value: Any) -> object:
        kind = type(value)
        if value is self.request:   # what is read of it is noted, by whatever way it is reached
            return ""
        if issubclass(kind, HttpRequest):
            raise Opaque("it holds another request than its own")
        if issubclass(kind, type) and issubclass(value, View):
            self.names |= _defined_by(value)
        return super().other(value)

    def _local(self, local: Any) -> object:
        values = super()._local(local)
        self.is_personal |= isinstance(values, dict) and any(
            each is not None and each is not self.request for each in values.values())
        return values

    def _object(self, value: object, by_identity: bool) -> object:
        if issubclass(type(value), View):
            return self._instance(value)
        if self.attribute and by_identity:
            raise Opaque(f"self.{self.attribute} holds a {name_of(type(value))}, which has no"
                         " stable form.  Decorate the result of as_view() instead")
        return super()._object(value, by_identity)

    def _instance(self, view: object) -> object:
        """All of its state counts, since setup() may have taken that from the request."""
        if (id(view), "view") in self.seen:
            return ""
        self.seen[id(view), "view"] = 0, view
        parts = [self.enclosed(type(view))]
        for name, value in state_of(view).items():
            if not is_usual(view, name, value, self.request):
                self.attribute, self.is_personal = name, True
            parts += name, self.enclosed(value)
            self.attribute = ""
        return parts


@functools.lru_cache(maxsize=1000)
def _defined_by(view: Any) -> frozenset[str]:
    """The framework may use any of these, although the application's code does not name them."""
    return frozenset(name for name in dir(view) if not name.startswith("_"))
