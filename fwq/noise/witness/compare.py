#!/usr/bin/env python3
"""Plants noise, and prints the findings of tacet noise, oslat and rtla osnoise on CPU 1.

Run it as root on an idle machine.
"""

import argparse
import json
import subprocess
import tempfile
from pathlib import Path


def output(*command: str) -> str:
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout


def tacet(out: Path, seconds: int, options: list[str]) -> None:
    output("tacet-noise", "--against=none", "--cpus=1", f"--rounds={seconds}", f"--out={out}", *options)
    core = json.loads((out / "report.json").read_text())["nodes"][0]["cores"]["1"]
    print(f"  tacet noise: {core['linux']['lost_ns'] / core['linux']['wall_ns']:.3%}")
    for method in ("traced", "estimated"):
        wall = core[method]["wall_ns"]
        for cost in sorted(core[method]["costs"], key=lambda cost: -cost["lost_ns"])[:5]:
            period = f", every {wall / cost['count'] / 1e6:.3f} ms" if cost["count"] else ""
            print(f"    {method}: {' '.join(cost['cause'].values())}: {cost['lost_ns'] / wall:.3%}{period}")


def oslat(out: Path, seconds: int) -> None:
    output("oslat", "--cpu-list=1", f"--duration={seconds}", "--bucket-size=1024", "--quiet", f"--json={out}")
    thread = json.loads(out.read_text())["thread"]["0"]
    # Bucket N has the gaps between N - 1 and N microseconds. The last one also has all longer gaps.
    lost_us = sum((int(bucket) - 0.5) * count for bucket, count in thread["histogram"].items() if int(bucket) > 1)
    print(f"  oslat: {lost_us / 1e6 / thread['duration']:.3%}, longest gap {thread['max']} us")


def rtla(seconds: int) -> None:
    tracers = Path("/sys/kernel/tracing/available_tracers")
    if not tracers.exists() or "osnoise" not in tracers.read_text():
        print("  rtla osnoise: this kernel offers no such tracer")
        return
    table = output("rtla", "osnoise", "top", "--cpus=1", f"--duration={seconds + 1}s", "--threshold=1", "--quiet")
    runtime_us, lost_us = map(int, table.strip().splitlines()[-1].split()[2:4])
    print(f"  rtla osnoise: {lost_us / runtime_us:.3%}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("plant", type=lambda name: str(Path(name).resolve()), help="the program made of plant.c")
    parser.add_argument("disk", help="a file or device to read, whose disk interrupts CPU 1")
    parser.add_argument("--seconds", type=int, default=3, help="of each measurement")
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory() as name:
        work = Path(name)
        plants = {
            "nothing": ["sleep", "infinity"],
            "task": ["taskset", "-c", "1", arguments.plant],
            "disk": ["taskset", "-c", "0", arguments.plant, arguments.disk],
        }
        for title, command in plants.items():
            print(title, flush=True)
            with subprocess.Popen(command) as plant:
                try:
                    tacet(work / title, arguments.seconds, [])
                    oslat(work / "oslat.json", arguments.seconds)
                    rtla(arguments.seconds)
                    if plant.poll() is not None:
                        raise SystemExit(f"the plant has ended early: {title}")
                finally:
                    plant.kill()
        # A shootdown reaches only the threads of one process, so the other tools cannot see this plant.
        print("unmap", flush=True)
        tacet(work / "unmap", arguments.seconds, ["--unmap"])


if __name__ == "__main__":
    main()
