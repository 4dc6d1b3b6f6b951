#!/usr/bin/env python3
"""Compares two builds: their faults and operations for each second of processor time, on five systems.

Each build runs the scenario `faults` of its own system files, with the same seeds. Everything runs on one processor,
whose busy time counts: surveys, set-ups and all programs are a part of it. So nothing else may use that processor.
"""

from __future__ import annotations

import argparse
import json
import os
import subprocess
import tempfile
from pathlib import Path
from typing import NamedTuple

SYSTEMS = ["redis", "etcd", "nats", "postgres", "zookeeper"]


class Work(NamedTuple):
    seconds: float
    faults: int
    operations: int

    def __str__(self) -> str:
        rates = f"{self.faults / self.seconds:5.2f} faults/s {self.operations / self.seconds:4.0f} operations/s"
        return f"{self.seconds:4.0f} s {self.faults:5} faults {self.operations:6} operations {rates}"


def busy_seconds(processor: int) -> float:
    [line] = (line for line in Path("/proc/stat").read_text().splitlines() if line.startswith(f"cpu{processor} "))
    user, nice, system, _idle, _waiting, interrupts, soft_interrupts = map(int, line.split()[1:8])
    return (user + nice + system + interrupts + soft_interrupts) / os.sysconf("SC_CLK_TCK")


def measure(program: Path, file: Path, seeds: str, processor: int) -> Work:
    with tempfile.TemporaryDirectory() as out:
        command: list[str | Path] = [program, "run", file, "faults", "--seeds", seeds, "--jobs=1", "--json"]
        before = busy_seconds(processor)
        ended = subprocess.run([*command, "--out", out], stdout=subprocess.PIPE, check=False)
        seconds = busy_seconds(processor) - before
    tally = json.loads(ended.stdout)["rows"][0]["tally"]
    if ended.returncode != 0:
        print(f"{file}: status {ended.returncode}, {tally['classes']}")
    return Work(seconds, sum(tally["faults"].values()), tally["operations"])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    for name in ("old", "new"):
        parser.add_argument(f"{name}_program", type=Path)
        parser.add_argument(f"{name}_files", type=Path, help="the folder with its system files")
    parser.add_argument("--seeds", default="1..12")
    args = parser.parse_args()
    processor = max(os.sched_getaffinity(0))
    os.sched_setaffinity(0, {processor})
    builds = {"old": (args.old_program, args.old_files), "new": (args.new_program, args.new_files)}
    works: dict[str, list[Work]] = {name: [] for name in builds}
    for system in SYSTEMS:
        for name, (program, files) in builds.items():
            works[name].append(measure(program.resolve(), files / f"{system}.toml", args.seeds, processor))
            print(f"{system:10} {name}: {works[name][-1]}", flush=True)
    old, new = (Work(*map(sum, zip(*works[name]))) for name in builds)
    print(f"together   old: {old}\ntogether   new: {new}")
    print(f"ratio of faults a second: {new.faults / new.seconds / (old.faults / old.seconds):.2f}")


if __name__ == "__main__":
    main()
