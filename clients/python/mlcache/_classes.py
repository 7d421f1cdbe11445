"""Names a class that its name does not lead to, such as one that is made in a function."""
import enum
import functools
import types
from typing import Any

from ._definition import PRIVATE, Definition
from ._stable import FORMS, Opaque, is_named, items_of, name_of, state_of, token

# Python fills these in when they are first needed.
DERIVED = ("_abc_impl", "__slotnames__", "__annotations__", "__annotate_func__",
           "__annotations_cache__")
DESCRIPTORS_IN_C = ("getset_descriptor", "member_descriptor", "method_descriptor",
                    "wrapper_descriptor", "_tuplegetter")


def name_by_content(kind: type) -> str:
    has_form = any(base in FORMS or name_of(base) in FORMS for base in kind.__mro__)
    if has_form and not issubclass(kind, enum.Enum) and kind.__module__.startswith("django."):
        return name_of(kind)    # its lazy texts and related managers, which their forms tell apart
    try:
        defined = ClassDefinition(kind)
    except Opaque:
        return PRIVATE + token(kind)
    return PRIVATE + token(kind) if defined.sources else defined.name


class ClassDefinition(Definition):
    """A class as it is at its first use: its bases, attributes and methods."""

    def __init__(self, kind: type) -> None:
        self.unnamed = [base for base in kind.__mro__ if base is kind or not is_named(base)]
        members = [[item for item in items_of(vars(base)) if item[0] not in DERIVED]
                   for base in self.unnamed]
        # Files do not count, as for a class with a name.  Generated methods have none.
        super().__init__([kind.__name__, type(kind), kind.__mro__, members], release="any")

    def _class_name(self, kind: type) -> str:
        return name_of(kind) if kind in self.unnamed else super()._class_name(kind)

    def _in_decorator(self, value: Any) -> object:
        return self._other(value)

    def _other(self, value: Any) -> object:
        kind = type(value)
        if kind in (classmethod, staticmethod):
            return value.__func__
        if kind is functools.cached_property:
            return value.func
        if issubclass(kind, (property, types.DynamicClassAttribute)):
            return value.fget, value.fset, value.fdel
        if issubclass(kind, types.MappingProxyType):
            return dict(value)
        if kind.__name__ in DESCRIPTORS_IN_C:
            return ""
        if kind.__module__ == "dataclasses":    # a field, or the options of the class
            return state_of(value)
        if kind.__module__ == "typing" or kind in (types.GenericAlias, types.UnionType):
            return repr(value), getattr(value, "__args__", ())
        return super()._other(value)
