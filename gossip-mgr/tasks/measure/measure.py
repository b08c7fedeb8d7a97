"""Measures `gossip-mgr tasks` and its library. docs/manager/tasks-figures.md says what must be installed."""

import argparse
import os
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

HERE = Path(__file__).resolve().parent
BUILT = HERE.parents[2] / "target" / "release"
CONTENDERS = HERE / "contenders.py"
TASKS = [BUILT / "gossip-mgr", "tasks"]
ROUNDS = 5


def run(*words: object) -> list[str]:
    """Runs a command for at most ten minutes, and returns the words of its last line."""
    command = ["timeout", "--kill-after=5", "600", *map(str, words)]
    answer = subprocess.run(command, capture_output=True, text=True, check=False, stdin=subprocess.DEVNULL)
    if answer.returncode != 0:
        raise SystemExit(f"{' '.join(command[3:12])} has failed:\n{answer.stderr[-2000:]}")
    return answer.stdout.rstrip().rpartition("\n")[2].split()


def in_pool(workers: int, *words: object) -> list[float]:
    return [float(word) for word in run(*TASKS, "start", "-j", workers, "--", *words)]


def programs(tasks: int, workers: int) -> float:
    """The time of the whole command, with its start and its results file."""
    Path("tasks.jsonl").unlink(missing_ok=True)
    start = time.perf_counter()
    run(*TASKS, "run", "-j", workers, "--each", *range(tasks), "--", "true", "{}")
    return time.perf_counter() - start


def speed() -> None:
    workers, python = len(os.sched_getaffinity(0)), sys.executable
    # The caller is a rank of its own.
    mpirun = ["mpirun", "--oversubscribe", "-n", workers + 1, python, "-m", "mpi4py.futures"]
    systems: dict[str, tuple[int, Callable[[int], float]]] = {
        "library, C": (1_000_000, lambda tasks: in_pool(workers, "./tasks", tasks, 0)[0]),
        "library, Python": (100_000, lambda tasks: in_pool(workers, python, CONTENDERS, "pool", tasks, workers)[0]),
        "mpi4py.futures": (10_000, lambda tasks: float(run(*mpirun, CONTENDERS, "mpi4py", tasks, workers)[0])),
        "Dask": (2_000, lambda tasks: float(run(python, CONTENDERS, "dask", tasks, workers)[0])),
        "tasks run, programs": (4_000, lambda tasks: programs(tasks, workers)),
        "HyperQueue, programs": (4_000, lambda tasks: float(run(python, CONTENDERS, "hyperqueue", tasks, workers)[0])),
    }
    # The systems take turns, so that a change of the machine's load meets all of them.
    rounds = [{name: tasks / seconds(tasks) for name, (tasks, seconds) in systems.items()} for _ in range(ROUNDS)]
    print(f"{workers} workers, load {os.getloadavg()[0]:.1f}; median, least and most of {ROUNDS} rounds")
    for name, (tasks, _) in systems.items():
        rates = [rates[name] for rates in rounds]
        rate = statistics.median(rates)
        print(f"{name:21} {tasks:9,} tasks {rate:11,.0f} a second ({min(rates):,.0f} to {max(rates):,.0f})", end=" ")
        print(f"{1e6 / rate:.2f} µs a task")


def growth() -> None:
    print("16 workers, tasks that sleep for 1 ms")
    for tasks in (10_000, 100_000, 1_000_000):
        seconds, memory = in_pool(16, "./tasks", tasks, 1000)
        print(f"{tasks:9,} tasks {seconds:6.2f} s {memory:6.1f} MB in the leader")


def uneven() -> None:
    print("4 workers, 2,000 tasks that sleep for 10 ms; the speed with worker 3 at half speed, of that without")
    for balance in ("fixed", "retain"):
        even, slowed = (in_pool(4, "./tasks", 2000, 10_000, balance, slow)[0] for slow in (-1, 3))
        print(f"{balance:7} {even:.2f} s, then {slowed:.2f} s: {100 * even / slowed:.1f} %")


def main() -> None:
    measurements = {measurement.__name__: measurement for measurement in (speed, growth, uneven)}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("measurement", choices=measurements)
    chosen = measurements[parser.parse_args().measurement]
    with tempfile.TemporaryDirectory() as folder:
        os.chdir(folder)
        library = [f"-I{HERE.parent / 'pool' / 'include'}", f"-L{BUILT}", f"-Wl,-rpath,{BUILT}", "-lgossip_pool"]
        run("cc", "-O2", "-Wall", "-Wextra", "-o", "tasks", HERE / "tasks.c", *library)
        chosen()


if __name__ == "__main__":
    main()
