"""This process as one of the workers."""

from __future__ import annotations

import atexit
import contextlib
import ctypes
import pickle
import signal
import sys
import threading
import traceback
from collections.abc import Callable, Iterator
from typing import Any

from . import _library as c
from ._phase import Phase


@contextlib.contextmanager
def _ended_by_ctrl_c() -> Iterator[None]:
    """Lets Ctrl-C end the process. A KeyboardInterrupt cannot leave the library, and would only fail one task."""
    is_main = threading.current_thread() is threading.main_thread()
    is_changed = is_main and signal.getsignal(signal.SIGINT) is signal.default_int_handler
    if is_changed:
        signal.signal(signal.SIGINT, signal.SIG_DFL)
    try:
        yield
    finally:
        if is_changed:
            signal.signal(signal.SIGINT, signal.default_int_handler)


def _open_with(communicator: Any) -> int | None:
    def allgather(own: int, everyone: int, size: int, _context: None) -> int:
        try:
            cards = b"".join(communicator.allgather(c.bytes_at(own, size)))
        except Exception:  # noqa: BLE001 - ctypes would drop the exception.
            traceback.print_exc()
            return 1
        ctypes.memmove(everyone, cards, min(len(cards), size * ranks))
        return 0

    ranks = communicator.Get_size()
    handle: int | None = c.pool_open_with(communicator.Get_rank(), ranks, c.ALLGATHER(allgather), None)
    return handle


def _key(key: str, count: int) -> bytes:
    """The key for C, which would end it at a zero, and would take a negative count for a large one."""
    if "\0" in key or not 0 <= count < 2**64:
        raise ValueError(f"key {key!r} with count {count}: a key has no zero byte, and a count has 64 bits and no sign")
    return key.encode()


class Pool:
    """A worker of a pool. All workers must make the same calls in the same order, apart from `set` and `get`."""

    def __init__(self, communicator: Any = None) -> None:
        """Joins the workers of `gossip-mgr tasks start`, or the ranks of a communicator of mpi4py."""
        with _ended_by_ctrl_c():
            self._handle: int | None = c.pool_open() if communicator is None else _open_with(communicator)
        if self._handle is None:
            raise c.last_error()
        atexit.register(self.close)
        self.rank: int = c.pool_rank(self._handle)
        """The number of this worker, from 0."""
        self.size: int = c.pool_size(self._handle)
        """The number of workers, with the lost ones."""

    @property
    def lost(self) -> int:
        """How many workers were lost until the end of the last call. All workers get the same number."""
        return c.checked(c.pool_lost(self._open_handle()))

    def run(self, phase: Phase) -> None:
        """Runs the phase's tasks together with the other workers. Afterwards each worker has all results."""
        with _ended_by_ctrl_c():
            c.checked(c.pool_run(self._open_handle(), phase.handle))

    def once(self, action: Callable[[], object]) -> None:
        """Lets one worker call `action`. If that worker dies meanwhile, another worker calls it again."""
        errors: list[BaseException] = []

        def act(_context: None) -> None:
            try:
                action()
                sys.stdout.flush()
            except BaseException as error:  # noqa: BLE001 - raised again below, outside the library.
                errors.append(error)

        with _ended_by_ctrl_c():
            c.checked(c.pool_once(self._open_handle(), c.ACTION(act), None))
        if errors:
            raise errors[0]

    def set(self, key: str, value: object, count: int = 1) -> None:
        """Gives a key a new value, and adds `count` to the key's count. The other workers take no part in the call."""
        pickled = pickle.dumps(value)
        with _ended_by_ctrl_c():
            c.checked(c.pool_set(self._open_handle(), _key(key, count), pickled, len(pickled), count))

    def get(self, key: str, count: int = 1) -> Any:
        """Sleeps until a key exists and has at least `count`, takes `count` off, and returns the key's value."""
        size = ctypes.c_size_t()
        with _ended_by_ctrl_c():
            address = c.pool_get(self._open_handle(), _key(key, count), count, size)
        if address is None:
            raise c.last_error()
        return pickle.loads(c.bytes_at(address, size.value))

    def close(self) -> None:
        """Waits for the other workers, which may still need the last results."""
        with _ended_by_ctrl_c():
            c.checked(c.pool_close(self._handle))
        self._handle = None
        atexit.unregister(self.close)

    def _open_handle(self) -> int:
        if self._handle is None:
            raise c.PoolError("the pool is closed")
        return self._handle

    def __enter__(self) -> Pool:  # noqa: PYI034 - typing.Self needs Python 3.11.
        return self

    def __exit__(self, *_exception: object) -> None:
        self.close()
