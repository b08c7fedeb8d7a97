"""The functions of libgossip_pool, as gossip_pool.h declares them."""

from __future__ import annotations

import ctypes
import importlib.util
from ctypes import CFUNCTYPE, POINTER, c_char_p, c_int, c_int64, c_size_t, c_uint64, c_void_p
from typing import Any

FUNCTION = CFUNCTYPE(None, c_void_p, c_void_p, c_size_t, c_void_p)
ALLGATHER = CFUNCTYPE(c_int, c_void_p, c_void_p, c_size_t, c_void_p)
ACTION = CFUNCTYPE(None, c_void_p)
FAILED = -2


class PoolError(Exception):
    """A call of the library has failed."""


class TasksFailedError(PoolError):
    """Tasks have failed. The values of all other tasks can be read."""


def _path() -> str:
    spec = importlib.util.find_spec("gossip_pool._native")
    if spec is None or spec.origin is None:
        raise ImportError("gossip_pool lacks its C library: install the package with pip, which builds the library")
    return spec.origin


# Calls that wait let other threads of Python run. Short calls keep the interpreter's lock, which is faster.
_waiting, _short = ctypes.CDLL(_path()), ctypes.PyDLL(_path())


def _declare(library: ctypes.CDLL, name: str, result: Any, *arguments: Any) -> Any:
    function = getattr(library, f"gossip_{name}")
    function.restype, function.argtypes = result, arguments
    return function


pool_error = _declare(_short, "pool_error", c_char_p)
pool_open = _declare(_waiting, "pool_open", c_void_p)
pool_open_with = _declare(_waiting, "pool_open_with", c_void_p, c_int, c_int, ALLGATHER, c_void_p)
pool_close = _declare(_waiting, "pool_close", c_int, c_void_p)
pool_rank = _declare(_short, "pool_rank", c_int, c_void_p)
pool_size = _declare(_short, "pool_size", c_int, c_void_p)
pool_lost = _declare(_short, "pool_lost", c_int, c_void_p)
pool_run = _declare(_waiting, "pool_run", c_int, c_void_p, c_void_p)
pool_once = _declare(_waiting, "pool_once", c_int, c_void_p, ACTION, c_void_p)
pool_set = _declare(_waiting, "pool_set", c_int, c_void_p, c_char_p, c_char_p, c_size_t, c_uint64)
pool_get = _declare(_waiting, "pool_get", c_void_p, c_void_p, c_char_p, c_uint64, POINTER(c_size_t))
phase_new = _declare(_short, "phase_new", c_void_p)
phase_free = _declare(_short, "phase_free", c_int, c_void_p)
phase_configure = _declare(_short, "phase_configure", c_int, c_void_p, c_int, c_int)
phase_function = _declare(_short, "phase_function", c_int64, c_void_p, c_char_p, FUNCTION, c_void_p)
phase_array = _declare(_short, "phase_array", c_int64, c_void_p, c_size_t)
phase_spawn = _declare(_short, "phase_spawn", c_int64, c_void_p, c_int64, c_char_p, c_size_t, c_void_p, c_size_t)
phase_value = _declare(_short, "phase_value", c_void_p, c_void_p, c_int64, POINTER(c_size_t))
phase_sums = _declare(_short, "phase_sums", c_void_p, c_void_p, c_int64)
call_input = _declare(_short, "call_input", c_void_p, c_void_p, c_size_t, POINTER(c_size_t))
call_return = _declare(_short, "call_return", None, c_void_p, c_char_p, c_size_t)
call_add = _declare(_short, "call_add", None, c_void_p, c_int64, c_size_t, c_void_p, c_size_t)
call_fail = _declare(_short, "call_fail", None, c_void_p, c_char_p)

# ctypes.string_at takes the size as an int, which ends at 2 GiB.
bytes_at = ctypes.PYFUNCTYPE(ctypes.py_object, c_void_p, ctypes.c_ssize_t)(
    ("PyBytes_FromStringAndSize", ctypes.pythonapi)
)


def last_error(status: int = 0) -> PoolError:
    """The exception for the call that has just failed."""
    return (TasksFailedError if status == FAILED else PoolError)(pool_error().decode())


def checked(status: int) -> int:
    """Raises the library's error if the status is negative."""
    if status < 0:
        raise last_error(status)
    return status
