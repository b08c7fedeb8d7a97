"""changing_jobs.py STEPS: submits, suspends, resumes and cancels jobs at random, on a node with two compute cores."""

import json
import random
import socket
import subprocess
import sys
import time
from pathlib import Path

CORES = (1, 2)
MEBIBYTES_A_CORE = 50
PROGRAM = "srun --mpi=none sleep infinity"


def output(*words: str) -> str:
    return subprocess.check_output(words, text=True, timeout=60, stdin=subprocess.DEVNULL, cwd="/tmp")


def driver(core: int, name: str) -> int:
    return int(Path(f"/sys/kernel/decouple/core{core}/{name}").read_text())


def check(sizes: dict[str, int], suspended: set[str]) -> None:
    """`sizes` has the number of cores of each job."""
    queue = dict(line.split() for line in output("squeue", "--noheader", "--format", "%i %T").splitlines())
    assert queue == {job: "SUSPENDED" if job in suspended else "RUNNING" for job in sizes}, queue
    cells = {it["name"].removeprefix("slurm-"): it for it in json.loads(output("cell", "list", "--json"))["cells"]}
    assert set(cells) == set(sizes), cells
    for job, cell in cells.items():
        # Slurm resumes a job even if another one has its cores by now.
        assert cell["state"] in (["stopped"] if job in suspended else ["running", "waiting"]), cell
        assert cell["state"] != "waiting" or any(other["cores"] for other in cells.values()), cells
        assert len(cell["cores"]) == (sizes[job] if cell["state"] == "running" else 0), cell
        assert (cell["decoupled_threads"], cell["trouble"]) == (sizes[job], None), cell
        assert int(Path(cell["cgroup"], "memory.max").read_text()) == sizes[job] * MEBIBYTES_A_CORE << 20, cell
    for core in CORES:
        owners = [job for job, cell in cells.items() if core in cell["cores"]]
        assert len(owners) == bool(driver(core, "reserved_by")) == bool(driver(core, "pid")), (core, cells)
        for job in owners:
            assert f"/job_{job}/" in Path(f"/proc/{driver(core, 'pid')}/cgroup").read_text(), (core, cells)


def settle(sizes: dict[str, int], suspended: set[str]) -> None:
    """Slurm's commands return before the node has done their work."""
    end = time.monotonic() + 90
    while True:
        try:
            return check(sizes, suspended)
        except (AssertionError, OSError):
            if time.monotonic() > end:
                raise
            time.sleep(0.5)


def submit(cores: int, per_core: bool) -> str:
    memory = f"--mem-per-cpu={MEBIBYTES_A_CORE}M" if per_core else f"--mem={cores * MEBIBYTES_A_CORE}M"
    options = ["--parsable", "--decouple=--now", "--output=/dev/null", f"--nodelist={socket.gethostname()}"]
    return output("sbatch", *options, f"--ntasks={cores}", memory, "--wrap", PROGRAM).strip()


def main(steps: int) -> None:
    dice, sizes, suspended = random.Random(37), dict[str, int](), set[str]()
    for _ in range(steps):
        room = len(CORES) - sum(size for job, size in sizes.items() if job not in suspended)
        choices = [("cancel", job) for job in sizes] + [("suspend", job) for job in sizes if job not in suspended]
        choices += [("resume", job) for job in sizes if job in suspended and sizes[job] <= room]
        verb, job = dice.choice(choices + [("submit", "")] * (2 if room and len(sizes) < 3 else 0))
        if verb == "submit":
            cores = dice.randint(1, room)
            sizes[submit(cores, dice.random() < 0.5)] = cores
        elif verb == "cancel":
            output("scancel", job)
            del sizes[job]
            suspended.discard(job)
        else:
            output("scontrol", verb, job)
            suspended ^= {job}
        print(verb, job, sizes, flush=True)
        settle(sizes, suspended)
    for job in sizes:
        output("scancel", job)
    settle({}, set())


if __name__ == "__main__":
    main(int(sys.argv[1]))
