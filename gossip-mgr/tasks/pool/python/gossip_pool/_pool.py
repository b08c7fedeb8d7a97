"""This process as one of the workers."""

from __future__ import annotations

import atexit
import contextlib
import os
import pickle
import signal
import sys
import threading
import traceback
from collections.abc import Callable, Iterator
from typing import Any

from ._library import PoolError, bytes_at, checked, ffi, lib, present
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


def _open_with(communicator: Any) -> Any:
    def allgather(own: Any, everyone: Any, size: int, _context: Any) -> int:
        try:
            cards = b"".join(communicator.allgather(bytes_at(own, size)))
        except Exception:  # noqa: BLE001 - cffi would drop the exception.
            traceback.print_exc()
            return 1
        ffi.memmove(everyone, cards, min(len(cards), size * ranks))
        return 0

    ranks = communicator.Get_size()
    callback = ffi.callback("gossip_allgather *", allgather)
    return lib.gossip_pool_open_with(communicator.Get_rank(), ranks, callback, ffi.NULL)


def _key(key: str, count: int) -> bytes:
    """The key for C, which would end it at a zero, and would take a negative count for a large one."""
    if "\0" in key or not 0 <= count < 2**64:
        raise ValueError(f"key {key!r} with count {count}: a key has no zero byte, and a count has 64 bits and no sign")
    return key.encode()


def _portable(error: BaseException) -> BaseException:
    """An action's error for the other workers."""
    try:
        copy: BaseException = pickle.loads(pickle.dumps(error))
    except Exception:  # noqa: BLE001 - an exception may hold anything.
        return PoolError(f"the action of once has failed: {error!r}")
    return copy


class Pool:
    """A worker of a pool. All workers must make the same calls in the same order, apart from `set` and `get`."""

    def __init__(self, communicator: Any = None) -> None:
        """Joins the workers of `gossip-mgr tasks start`, or the ranks of a communicator of mpi4py."""
        with _ended_by_ctrl_c():
            self._handle: Any = present(lib.gossip_pool_open() if communicator is None else _open_with(communicator))
        self._process = os.getpid()
        self._actions = 0
        atexit.register(self.close)
        self.rank: int = lib.gossip_pool_rank(self._handle)
        """The number of this worker, from 0."""
        self.size: int = lib.gossip_pool_size(self._handle)
        """The number of workers, with the lost ones."""

    @property
    def lost(self) -> int:
        """How many workers were lost until the end of the last call. All workers get the same number."""
        return checked(lib.gossip_pool_lost(self._open_handle()))

    def run(self, phase: Phase) -> None:
        """Runs the phase's tasks together with the other workers. Afterwards each worker has all results."""
        with _ended_by_ctrl_c():
            checked(lib.gossip_pool_run(self._open_handle(), phase.handle))

    def once(self, action: Callable[[], object]) -> None:
        """Lets one worker call `action`. If that worker dies meanwhile, another worker calls it again.

        An error of the action is raised at all workers.
        """
        errors: list[BaseException] = []
        # The next action may end before a slow worker has read the outcome of this one, so two keys alternate.
        key = f"\x1fonce {self._actions % 2}"

        def act(_context: Any) -> None:
            try:
                action()
                sys.stdout.flush()
            except BaseException as error:  # noqa: BLE001 - raised again below, outside the library.
                errors.append(error)
            try:
                self.set(key, _portable(errors[0]) if errors else None, 0)
            except PoolError:
                # The keys are lost. Only this worker's death keeps the others from taking a failed action for done.
                if errors:
                    traceback.print_exception(type(errors[0]), errors[0], errors[0].__traceback__)
                    os._exit(1)

        with _ended_by_ctrl_c():
            checked(lib.gossip_pool_once(self._open_handle(), ffi.callback("void(void *)", act), ffi.NULL))
        self._actions += 1
        with contextlib.suppress(PoolError):
            if (error := self.get(key, 0)) is not None:
                errors.append(error)
        if errors:
            raise errors[0]

    def set(self, key: str, value: object, count: int = 1) -> None:
        """Gives a key a new value, and adds `count` to the key's count. The other workers take no part in the call."""
        pickled = pickle.dumps(value)
        with _ended_by_ctrl_c():
            checked(lib.gossip_pool_set(self._open_handle(), _key(key, count), pickled, len(pickled), count))

    def get(self, key: str, count: int = 1) -> Any:
        """Sleeps until a key exists and has at least `count`, takes `count` off, and returns the key's value."""
        size = ffi.new("size_t *")
        with _ended_by_ctrl_c():
            address = present(lib.gossip_pool_get(self._open_handle(), _key(key, count), count, size))
        return pickle.loads(bytes_at(address, size[0]))

    def close(self) -> None:
        """Waits for the other workers, which may still need the last results."""
        if os.getpid() != self._process:
            # A forked child is no worker, and lacks the thread for the messages.
            return
        with _ended_by_ctrl_c():
            checked(lib.gossip_pool_close(self._handle))
        self._handle = ffi.NULL
        atexit.unregister(self.close)

    def _open_handle(self) -> Any:
        if not self._handle:
            raise PoolError("the pool is closed")
        return self._handle

    def __enter__(self) -> Pool:  # noqa: PYI034 - typing.Self needs Python 3.11.
        return self

    def __exit__(self, *_exception: object) -> None:
        self.close()
