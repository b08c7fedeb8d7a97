"""libgossip_pool through cffi, which reads the declarations from the header of the C interface."""

from __future__ import annotations

import importlib
import importlib.util
import re
from pathlib import Path
from typing import Any


class PoolError(Exception):
    """A call of the library has failed."""


class TasksFailedError(PoolError):
    """Tasks have failed. The values of all other tasks can be read."""


def _path() -> str:
    spec = importlib.util.find_spec("gossip_pool._native")
    if spec is None or spec.origin is None:
        raise ImportError("gossip_pool lacks its C library: install the package with pip, which builds the library")
    return spec.origin


def _declarations() -> str:
    """The header without the lines for the preprocessor, and without its parts for C++ and MPI."""
    header = Path(__file__).with_name("gossip_pool.h").read_text(encoding="utf-8")
    return re.sub(r"(?ms)^#ifdef .*?^#endif|^#.*?$", "", header)


# cffi makes its functions at run time, so they have no types that could be checked.
ffi: Any = importlib.import_module("cffi").FFI()
ffi.cdef(_declarations())
lib: Any = ffi.dlopen(_path())


def bytes_at(address: Any, size: int) -> bytes:
    """A copy of C's memory."""
    return bytes(ffi.buffer(address, size))


def last_error(status: int = 0) -> PoolError:
    """The exception for the call that has just failed."""
    kind = TasksFailedError if status == lib.GOSSIP_FAILED else PoolError
    return kind(ffi.string(lib.gossip_pool_error()).decode())


def checked(status: int) -> int:
    """Raises the library's error if the status is negative."""
    if status < 0:
        raise last_error(status)
    return status


def present(address: Any) -> Any:
    """Raises the library's error if the address is NULL."""
    if not address:
        raise last_error()
    return address
