"""Phases, tasks and shared arrays.

Arguments and values are pickled. A task inside an argument, at any depth, is pickled as the number of an input, and
comes back as that input's value.
"""

from __future__ import annotations

import array
import pickle
import threading
import traceback
import weakref
from collections.abc import Callable, Iterable
from typing import Any, Generic, Literal, TypeVar

from ._identity import Digests, is_plain
from ._library import PoolError, bytes_at, checked, ffi, lib, present

_Value = TypeVar("_Value")
_BALANCES = ("retain", "steal", "persist", "fixed")


class _Now(threading.local):
    """The spawn or the task that this thread is in."""

    spawning: Phase | None = None
    inputs: list[int]
    running: Phase | None = None
    call: Any = None


_now = _Now()


def _load(address: Any, size: int) -> Any:
    return pickle.loads(bytes_at(address, size)) if size else None


def _input(index: int) -> Any:
    size = ffi.new("size_t *")
    return _load(lib.gossip_call_input(_now.call, index, size), size[0])


def _array(number: int, length: int) -> Array:
    assert _now.running is not None
    return Array(_now.running, number, length)


class Task(Generic[_Value]):
    """A task of a phase. In the arguments of a later task it stands for its value."""

    __slots__ = ("_number", "_phase")

    def __init__(self, phase: Phase, number: int) -> None:
        self._phase, self._number = phase, number

    def value(self) -> _Value:
        """The value after a run. The value of a task that is an argument of another task stays in the store."""
        size = ffi.new("size_t *")
        address = present(lib.gossip_phase_value(self._phase.handle, self._number, size))
        value: _Value = _load(address, size[0])
        return value

    def __reduce__(self) -> tuple[Any, ...]:
        if _now.spawning is not self._phase:
            raise PoolError("a task can only be an argument of a task of its own phase: pass its value()")
        _now.inputs.append(self._number)
        return _input, (len(_now.inputs) - 1,)


class Array:
    """A shared array of floats. Its elements are zero at the start of each run."""

    def __init__(self, phase: Phase, number: int, length: int) -> None:
        self._phase, self._number, self._length = phase, number, length

    def add(self, first: int, terms: Iterable[float]) -> None:
        """In a task: adds terms from the element `first` on. They count once, and only if the task succeeds."""
        if _now.running is not self._phase:
            raise PoolError("only a task of the array's phase can add to the array")
        if not 0 <= first <= self._length:
            raise IndexError(f"an array of {self._length} elements has no element {first}")
        doubles = array.array("d", terms)
        lib.gossip_call_add(_now.call, self._number, first, ffi.from_buffer("double[]", doubles), len(doubles))

    def sums(self) -> array.array[float]:
        """The elements after a run."""
        address = present(lib.gossip_phase_sums(self._phase.handle, self._number))
        return array.array("d", bytes_at(address, 8 * self._length))

    def __reduce__(self) -> tuple[Any, ...]:
        if _now.spawning is not self._phase:
            raise PoolError("an array can only be an argument of a task of its own phase: pass its sums()")
        return _array, (self._number, self._length)


def _callback(phase: weakref.ref[Phase], function: Callable[..., Any]) -> Any:
    def run(call: Any, argument: Any, size: int, _context: Any) -> None:
        outer = _now.running, _now.call
        try:
            _now.running, _now.call = phase(), call
            positional, named = _load(argument, size)
            value = function(*positional, **named)
            if value is not None:
                pickled = pickle.dumps(value)
                lib.gossip_call_return(call, pickled, len(pickled))
        except BaseException as error:  # noqa: BLE001 - cffi would drop the exception, and the task would succeed.
            below_this = error.__traceback__.tb_next if error.__traceback__ else None
            text = "".join(traceback.format_exception(type(error), error, below_this))
            lib.gossip_call_fail(call, text.rstrip().encode(errors="replace"))
        finally:
            _now.running, _now.call = outer

    return ffi.callback("gossip_function *", run)


class Phase:
    """Tasks that run together. A phase can be run again and again."""

    def __init__(self, balance: Literal["retain", "steal", "persist", "fixed"] = "retain", copies: int = 2) -> None:
        """`copies` workers keep each result."""
        if balance not in _BALANCES:
            raise ValueError(f"balance is {balance!r}, and must be one of {', '.join(_BALANCES)}")
        self.handle: Any = lib.gossip_phase_new()
        weakref.finalize(self, lib.gossip_phase_free, self.handle)
        checked(lib.gossip_phase_configure(self.handle, _BALANCES.index(balance), copies))
        # The number of each function, and its callback, which must live as long as the phase.
        self._functions: dict[object, tuple[int, Any]] = {}
        self._names: set[str] = set()
        self._digests = Digests()

    def array(self, length: int) -> Array:
        """Adds a shared array."""
        return Array(self, checked(lib.gossip_phase_array(self.handle, length)), length)

    def spawn(self, function: Callable[..., _Value], /, *positional: Any, **named: Any) -> Task[_Value]:
        """Adds a task that calls the function. The task runs when all tasks in its arguments have their values."""
        key: object
        try:
            defined = self._functions.get(key := function)
        except TypeError:  # A dataclass has no hash. The callback keeps the object, and so its id.
            defined = self._functions.get(key := id(function))
        number, _ = defined or self._functions.setdefault(key, self._define(function))
        inputs: list[int] = []
        _now.spawning, _now.inputs = self, inputs
        try:
            argument = pickle.dumps((positional, named))
        finally:
            _now.spawning = None
        task = lib.gossip_phase_spawn(self.handle, number, argument, len(argument), inputs or ffi.NULL, len(inputs))
        return Task(self, checked(task))

    def _define(self, function: Callable[..., Any]) -> tuple[int, Any]:
        name = getattr(function, "__qualname__", type(function).__qualname__)
        # A plain function keeps its bare name, under which checkpoints of all releases have it.
        if name in self._names or not is_plain(function):
            try:
                name += "\x1f" + self._digests.of(function).hex()
            except RecursionError:
                self._digests = Digests()
                raise PoolError(f"the data that is bound to {name} is nested too deeply: make it global") from None
        self._names.add(name)
        callback = _callback(weakref.ref(self), function)
        number = checked(lib.gossip_phase_function(self.handle, name.encode(), callback, ffi.NULL))
        return number, callback
