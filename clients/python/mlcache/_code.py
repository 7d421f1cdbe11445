"""Digests of code, and of the files that it was loaded from."""
import functools
import hashlib
import inspect
import pathlib
import sys
import uuid
from types import CodeType
from typing import Any

from . import _clock as time
from ._stable import digest, stable

_imported_at = time.time()
_files: dict[str, str] = {}


@functools.lru_cache(maxsize=10_000)
def code_digest(code: CodeType) -> str:
    """Stands for what the code does, wherever it is written."""
    parts = [code.co_code, code.co_consts, code.co_names, code.co_varnames, code.co_freevars]
    return digest(stable(parts, other=lambda constant: (
        code_digest(constant) if type(constant) is CodeType else repr(constant))))


def file_digest(file: str, is_importing: bool = False) -> str:
    """Empty for code that has no file.

    A deploy may have replaced a file since it was imported.  Its content then says nothing about
    the code in this process, which gets a digest that no other has.
    """
    if file not in _files:
        try:
            found = hashlib.sha256(pathlib.Path(file).read_bytes()).hexdigest()
            if not is_importing and pathlib.Path(file).stat().st_ctime > _imported_at:
                found = uuid.uuid4().hex
        except OSError:
            found = ""
        _files.setdefault(file, found)
    return _files[file]


def class_files(kind: type, is_importing: bool = False) -> list[str]:
    """The digests of the files that define a class and its bases."""
    files = [getattr(sys.modules.get(base.__module__), "__file__", None) for base in kind.__mro__]
    return [file_digest(file, is_importing) for file in files if file]


def note_file(function: Any) -> None:
    """Reads a function's file as it is decorated.  By its first call, a deploy may have come."""
    if code := getattr(inspect.unwrap(function), "__code__", None):
        file_digest(code.co_filename, is_importing=True)
