"""Small tasks on many processes, of which a failure repeats only the lost ones.

All workers run the same program, and make the same calls in the same order.
One thread at a time may use a pool or a phase.
The manual is docs/manager/tasks-library.md.
"""

from ._library import PoolError, TasksFailedError
from ._phase import Array, Phase, Task
from ._pool import Pool

__all__ = ["Array", "Phase", "Pool", "PoolError", "Task", "TasksFailedError"]
