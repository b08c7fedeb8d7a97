"""Digests of functions with all that is bound to them, which are equal in all processes.

A pickle would not do: it has no closures, and depends on the order of sets and on which equal objects are one object.
"""

from __future__ import annotations

import copyreg
import hashlib
import sys
import types
from collections.abc import Iterable
from typing import Any

_ATOMS = (type(None), bool, float, complex, str)


def is_plain(function: Any) -> bool:
    """Whether a function is known by its name alone: a module has it under that name, and nothing is bound to it."""
    return _is_global(function) and not (isinstance(function, types.FunctionType) and any(_bound(function)))


def _is_global(function: Any) -> bool:
    found: Any = sys.modules.get(getattr(function, "__module__", ""))
    for name in getattr(function, "__qualname__", "").split("."):
        found = getattr(found, name, None)
    return found is function


def _bound(function: types.FunctionType) -> tuple[Any, ...]:
    return function.__defaults__, function.__kwdefaults__, function.__closure__


class Digests:
    """Digests of objects. An object that many functions share is read once."""

    def __init__(self) -> None:
        # An entry keeps its object alive, so that no other object gets the same id.
        self._known: dict[int, tuple[object, bytes]] = {}

    def of(self, value: Any) -> bytes:
        """The digest of an object's type and content."""
        kind = type(value)
        if kind in _ATOMS or kind is int:
            return _hash(kind, [(hex(value) if kind is int else ascii(value)).encode()])
        if kind in (bytes, bytearray):
            return _hash(kind, [value])
        if id(value) not in self._known:
            # The first entry ends the recursion for an object that contains itself.
            self._known[id(value)] = value, _hash(kind, [])
            self._known[id(value)] = value, _hash(kind, self._parts(value))
        return self._known[id(value)][1]

    def _parts(self, value: Any) -> Iterable[bytes]:
        if isinstance(value, (set, frozenset)):
            return sorted(map(self.of, value))
        if type(value) is dict:
            return sorted(self.of(key) + self.of(item) for key, item in value.items())
        return map(self.of, value if type(value) in (list, tuple) else _content(value))


def _hash(kind: type, parts: Iterable[bytes]) -> bytes:
    digest = hashlib.blake2b(kind.__qualname__.encode() + b"\0", digest_size=16)
    for part in parts:
        digest.update(part)
    return digest.digest()


def _content(value: Any) -> Iterable[Any]:
    if isinstance(value, types.FunctionType):
        return value.__module__, value.__qualname__, value.__code__, vars(value), *_bound(value)
    if isinstance(value, types.CodeType):
        return value.co_code, value.co_consts, value.co_names
    if isinstance(value, types.MethodType):
        return value.__func__, value.__self__
    if isinstance(value, memoryview):
        return value.format, value.shape, value.tobytes()
    if isinstance(value, type) and "<locals>" in value.__qualname__:
        # Each call of a function makes its classes anew. Python's own entries in a class are caches, and may differ.
        members = {name: item for name, item in vars(value).items() if callable(item) or not name.endswith("_")}
        return value.__qualname__, value.__bases__, members
    if isinstance(value, (type, types.ModuleType)):
        return getattr(value, "__module__", None), value.__name__
    if type(value).__module__.startswith("gossip_pool."):
        # A pool and a phase differ between the workers. A task and an array have their numbers.
        return (getattr(value, "_number", None),)
    try:
        if isinstance(value, types.CellType):
            return (value.cell_contents,)
        reducer = copyreg.dispatch_table.get(type(value))
        reduced: Any = reducer(value) if reducer else value.__reduce_ex__(4)
    except RecursionError:
        raise
    except Exception:  # noqa: BLE001 - a lock, an open file or a function of C has no content to compare, only a name.
        return getattr(value, "__name__", None), getattr(value, "__wrapped__", None)
    if isinstance(reduced, str):
        return getattr(value, "__module__", None), reduced, getattr(value, "__wrapped__", None)
    return *reduced[:3], *(list(items or ()) for items in reduced[3:5])
