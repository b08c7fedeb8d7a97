"""The parts of `mk bench calls` that run on the host: host.py PART RANKS TOOLS MK, in an empty folder.

TOOLS is the folder of Tacet's programs, and MK is mk itself. Each line of the output has, between tabs: the case, `Tacet`
or `peer`, the elapsed ms, the ms of CPU, and the peak MiB.
"""

import contextlib
import json
import os
import random
import re
import resource
import socket
import subprocess
import sys
import time
import urllib.request
from collections.abc import Callable, Iterator
from pathlib import Path

SAMPLES = 1000
CORES_OF_A_NODE = 100
# GNU parallel needs minutes for more.
MOST_FOR_PARALLEL = 1000
REQUESTS = 20


def row(case: str, who: str, *figures: float) -> None:
    print(case, who, *(f"{figure:.3f}" for figure in figures), sep="\t", flush=True)


def run(command: str) -> str:
    return subprocess.run(command, shell=True, check=True, stdout=subprocess.PIPE, text=True).stdout


def children_ms() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return 1e3 * (usage.ru_utime + usage.ru_stime)


def timed(case: str, who: str, command: str) -> None:
    """A child of Python would inherit Python's peak memory, so GNU time starts the command."""
    begin, cpu = time.monotonic(), children_ms()
    run(f"exec time -f %M -o peak {command} >/dev/null")
    row(case, who, 1e3 * (time.monotonic() - begin), children_ms() - cpu, int(Path("peak").read_text()) / 1024)


@contextlib.contextmanager
def beside(*command: str, stderr: int | None = None) -> Iterator[subprocess.Popen]:
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=stderr, text=True) as process:
        try:
            yield process
        finally:
            process.terminate()


def wait_for(what: str, condition: Callable[[], object]) -> None:
    end = time.monotonic() + 120
    while not condition():
        if time.monotonic() > end:
            sys.exit(f"no {what} within two minutes")
        time.sleep(0.2)


def recordings(ranks: int) -> None:
    """The first case also stands for rank 0 of mpi-fwq, which makes its summary and its files by the same code."""
    quanta = [f"{260_000 + int(random.paretovariate(1.5) * 100)}\n" for _ in range(100 * SAMPLES)]
    Path("llnl").mkdir()
    for rank in range(ranks):
        Path(f"llnl/fwq_{rank}_times.dat").write_text("".join(random.choices(quanta, k=SAMPLES)))
    for case, command, files in [
        ("fwq convert, to JSON", "fwq convert llnl --mhz 2600 -o first --json fwq.json", "llnl/*"),
        ("fwq convert, from JSON", "fwq convert fwq.json -o second", "fwq.json"),
        ("mk report", '"$MK" report fwq.json --out report', "fwq.json"),
    ]:
        timed(case, "Tacet", command)
        timed(case, "peer", f"cat {files}")

    # One real core stands for all. Its time line has the greatest length that a report keeps.
    run("tacet-noise --rounds 4 --duration 50ms --no-trace --out measured")
    report = json.loads(Path("measured/report.json").read_text())
    node = report["nodes"][0]
    core = next(iter(node["cores"].values()))
    core["timeline"] = [{**random.choice(core["timeline"]), "at_ms": 100 * at} for at in range(128)]
    report["nodes"] = [
        {
            **node,
            "machine": {**node["machine"], "hostname": f"n{first}"},
            "cores": dict.fromkeys(range(min(CORES_OF_A_NODE, ranks - first)), core),
            "shape": {**node["shape"], "cores": CORES_OF_A_NODE + 1, "used": CORES_OF_A_NODE},
        }
        for first in range(0, ranks, CORES_OF_A_NODE)
    ]
    Path("noise.json").write_text(json.dumps(report, separators=(",", ":")))
    timed("tacet noise --from", "Tacet", "tacet-noise --from noise.json --out noise")
    timed("tacet noise --from", "peer", "cat noise.json")


def tasks(count: int) -> None:
    Path("values").write_text("".join(f"{value}\n" for value in range(count)))
    for case in ["tasks", "tasks, when all are done"]:
        timed(case, "Tacet", "gossip-mgr tasks run --continue --decouple no -j2 -- true {} <values")
        if count <= MOST_FOR_PARALLEL:
            timed(case, "peer", "parallel -j2 --joblog joblog --resume true {} <values")


def checkpoints(megabytes: float, tools: Path) -> None:
    source = Path(__file__).with_name("phases.c")
    subprocess.run(["mpicc", "-O2", "-Wall", "-o", "phases", source, f"-I{tools}", f"-L{tools}", "-lscr"], check=True)
    run(f"head -c {int(megabytes * 1e6)} /dev/urandom >state && sync state")
    with socket.create_server(("127.0.0.1", 0)) as free:
        here, address = Path.cwd(), f"127.0.0.1:{free.getsockname()[1]}"
    Path("node.toml").write_text(
        f"[node]\nlisten = '{address}'\nstate_dir = '{here}/daemon'\n[control]\nsocket = '{here}/control'\n"
        f"[checkpoint]\nnode = 'n0'\nstore = '{here}/store'\nsocket = '{here}/agent'\n"
        f"nodes = [{{ name = 'n0', address = '{address}' }}]\n"
    )
    with beside("gossip-mgr", "run", "--config", "node.toml") as daemon:
        wait_for("daemon", Path("control").exists)
        job = f"mpirun -n 1 -x GOSSIP_CHECKPOINT_SOCKET={here}/agent -x DAEMON={daemon.pid} -x GOSSIP_CONTINUE=1"
        print(run(f"{job} -x SCR_FLUSH=0 -x CASE=checkpoint ./phases state"), end="", flush=True)
        # A start hashes the files among its arguments, which is no part of reading a checkpoint.
        for phase in ["restart", "the next segment"]:
            print(run(f"{job} -x 'CASE={phase}' ./phases"), end="", flush=True)
    for case in ["checkpoint", "restart", "the end of a segment", "the next segment"]:
        timed(case, "peer", "sh -c 'cp --reflink=never state copy && sync copy'")
        Path("copy").unlink()


def allreduce(length: int) -> None:
    print(run(f"mpirun --oversubscribe -n 2 -x LD_PRELOAD=libftcoll.so ./phases --allreduce {length}"), end="", flush=True)


def process_ms(pid: int) -> float:
    """Python lacks clock_getcpuclockid, which computes this number."""
    return 1e3 * time.clock_gettime(~pid << 3 | 2)


def daemon(nodes: int) -> None:
    """A real daemon among simulated peers. A request's CPU time includes that of the daemon, and of the page's server."""
    os.environ["TMPDIR"] = str(Path("peers").absolute())
    Path("peers").mkdir()
    with beside("gossip-mgr", "simulate", "overhead", "--peers", str(nodes - 1), "--seconds", "3600") as peers:
        wait_for("daemon", lambda: list(Path("peers").glob("*/control")))
        config = str(next(Path("peers").glob("*/config.toml")))
        status = ["gossip-mgr", "status", "--config", config]
        wait_for("full board", lambda: len(re.findall(r" alive +\d", run(" ".join(status)))) == nodes)
        pids = [int(Path(f"/proc/{peers.pid}/task/{peers.pid}/children").read_text())]

        def requests(case: str, request: Callable[[], object]) -> None:
            begin, cpu = time.monotonic(), children_ms() + sum(map(process_ms, pids))
            for _ in range(REQUESTS):
                request()
            elapsed, cpu = 1e3 * (time.monotonic() - begin), children_ms() + sum(map(process_ms, pids)) - cpu
            peak = Path(f"/proc/{pids[-1]}/status").read_text().split("VmHWM:")[1].split()[0]
            row(case, "Tacet", elapsed / REQUESTS, cpu / REQUESTS, int(peak) / 1024)

        requests("status", lambda: subprocess.run(status, check=True, stdout=subprocess.DEVNULL))
        with beside("gossip-mgr", "web", "--config", config, "--listen", "127.0.0.1:0", stderr=subprocess.PIPE) as web:
            assert web.stderr
            address = re.findall(r"http://\S+/", web.stderr.readline())[0]
            pids.append(web.pid)
            direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
            requests("the page's data", lambda: direct.open(f"{address}now").read())


def main(part: str, size: str, folder: str, mk: str) -> None:
    ranks, tools = int(size), Path(folder)
    os.environ.update(PATH=f"{tools}:{os.environ['PATH']}", LD_LIBRARY_PATH=folder, MK=mk)
    os.environ.update(OMPI_ALLOW_RUN_AS_ROOT="1", OMPI_ALLOW_RUN_AS_ROOT_CONFIRM="1")
    random.seed(1)
    if part == "recordings":
        recordings(ranks)
    else:
        tasks(10 * ranks)
        checkpoints(ranks / 10, tools)
        allreduce(100 * ranks)
        daemon(ranks // 10)


if __name__ == "__main__":
    main(*sys.argv[1:])
