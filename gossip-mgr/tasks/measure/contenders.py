"""Empty tasks in each system: contenders.py SYSTEM TASKS WORKERS prints the seconds that they took.

A function returns its argument, and a program is `true`. The clock starts when the workers are up and have run a few
tasks. It stops when the caller has all results.
"""

import multiprocessing
import sys
import tempfile
import time
from collections.abc import Callable
from multiprocessing.synchronize import Event
from typing import Any


def echo(number: int) -> int:
    return number


def timed(run: Callable[[range], list[int]], tasks: int) -> float:
    run(range(-20, 0))
    start = time.perf_counter()
    values = run(range(tasks))
    seconds = time.perf_counter() - start
    if values != list(range(tasks)):
        raise SystemExit("the values are wrong")
    return seconds


def pool(tasks: int, _workers: int) -> None:
    from gossip_pool import Phase, Pool

    def run(numbers: range) -> list[int]:
        phase = Phase()
        spawned = [phase.spawn(echo, number) for number in numbers]
        workers.run(phase)
        return [task.value() for task in spawned]

    with Pool() as workers:
        seconds = timed(run, tasks)
        workers.once(lambda: print(seconds))


def dask(tasks: int, workers: int) -> None:
    from distributed import Client

    client: Any
    with Client(n_workers=workers, threads_per_worker=1, dashboard_address=None) as client:  # type: ignore[no-untyped-call]
        print(timed(lambda numbers: client.gather(client.map(echo, numbers)), tasks))


def mpi4py(tasks: int, _workers: int) -> None:
    from mpi4py.futures import MPIPoolExecutor

    with MPIPoolExecutor() as executor:
        print(timed(lambda numbers: list(executor.map(echo, numbers)), tasks))


def serve_hyperqueue(folder: str, workers: int, is_up: Event, is_over: Event) -> None:
    from hyperqueue.cluster import LocalCluster, WorkerConfig  # type: ignore[import-untyped]

    with LocalCluster(server_dir=folder, worker_config=WorkerConfig(cores=workers)):
        is_up.set()
        is_over.wait(600)


def hyperqueue(tasks: int, workers: int) -> None:
    from hyperqueue import Client, Job  # type: ignore[import-untyped]

    def run(count: int) -> float:
        job = Job()
        for number in range(count):
            job.program(["true", str(number)], stdout=None, stderr=None)
        # The command hq would not need Python for the list of tasks, so making the list does not count.
        start = time.perf_counter()
        client.wait_for_jobs([client.submit(job)])
        return time.perf_counter() - start

    # The worker forks for each task. In a process of its own it does not have to copy this one's list of tasks.
    context = multiprocessing.get_context("spawn")
    is_up, is_over = context.Event(), context.Event()
    with tempfile.TemporaryDirectory() as folder:
        server = context.Process(target=serve_hyperqueue, args=(folder, workers, is_up, is_over), daemon=True)
        server.start()
        is_up.wait(60)
        client = Client(folder)
        run(20)
        print(run(tasks))
        is_over.set()
        server.join()


if __name__ == "__main__":
    systems = {system.__name__: system for system in (pool, dask, mpi4py, hyperqueue)}
    systems[sys.argv[1]](int(sys.argv[2]), int(sys.argv[3]))
