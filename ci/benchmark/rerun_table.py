"""Measures how reruns scale with workers and disks, and whether their conclusions depend on the host.

The status is 1 if a command has the wrong exit status, or if a conclusion depends on the workers or the load.
"""

from __future__ import annotations

import argparse
import signal
from pathlib import Path

import rerun_disks
import rerun_load
import rerun_workers
from regression_builds import ROOT
from trial import TrialError


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("part", choices=["sleeping", "cores", "load", "disks"])
    add("--programs", type=Path, default=ROOT / "target/sim", metavar="DIR", help="has `reenact` and `scripted`")
    add("--example", type=Path, metavar="FILE", help="for `load`: the test program of `scenarios/raft-kv`")
    add("--out", type=Path, default=ROOT / "target/jobs/reruns", metavar="DIR", help="for the commands' files")
    add("--mib", type=int, default=1024, metavar="N", help="the data of each machine for `disks` (default: 1024)")
    args = parser.parse_args()
    if args.part == "load" and not args.example:
        parser.error("`load` requires --example")
    programs, out = args.programs.resolve(), args.out.resolve() / args.part

    signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        if args.part == "sleeping":
            rerun_workers.sleeping(programs, out)
        elif args.part == "cores":
            rerun_workers.cores(programs, out)
        elif args.part == "load":
            rerun_load.compare(programs, args.example.resolve(), out)
        else:
            rerun_disks.measure(programs, out, args.mib)
    except TrialError as error:
        print(f"error: {error}")
        return 1
    return 0
