"""Runs one small protocol on Reenact, madsim and turmoil, and prints round trips and short runs per CPU second."""

from __future__ import annotations

import argparse
import os
import resource
import shutil
import signal
import statistics
import subprocess
import tempfile
from dataclasses import dataclass
from pathlib import Path

SOURCES = Path(__file__).resolve().parent / "ping-pong"
ROOT = SOURCES.parents[2]
TARGET = ROOT / "target/jobs/peers"


@dataclass(frozen=True)
class Workload:
    """The work of one command. `trips` are those of each client in each run."""

    unit: str
    runs: int
    clients: int
    trips: int
    counts_runs: bool

    def units(self) -> int:
        return self.runs if self.counts_runs else self.runs * self.clients * self.trips


@dataclass(frozen=True)
class Variant:
    name: str
    program: Path
    # `None` for Reenact, which has its own command line.
    transport: str | None = None

    def command(self, runs: int) -> list[str]:
        if self.transport is None:
            return [str(self.program), "run", "calm", "--seeds", f"1..{runs}", "--jobs", "1"]
        return [str(self.program), self.transport, str(runs)]


# Even on the slowest links of a scenario, a long run ends within the 30 seconds for which `expect` waits.
WORKLOADS = [
    Workload("round trips", runs=200, clients=3, trips=7_500, counts_runs=False),
    Workload("short runs", runs=10_000, clients=1, trips=100, counts_runs=True),
]
REENACT = Variant("Reenact", TARGET / "sim/on-reenact")
PEERS = [
    Variant("madsim, TCP", TARGET / "sim/on-madsim", "tcp"),
    Variant("madsim, datagrams", TARGET / "sim/on-madsim", "datagrams"),
    Variant("madsim, channels", TARGET / "sim/on-madsim", "channels"),
    Variant("turmoil, TCP", TARGET / "sim/on-turmoil", "tcp"),
    Variant("turmoil, UDP", TARGET / "sim/on-turmoil", "udp"),
]

# The rate in each repetition.
Rates = dict[tuple[Variant, Workload], list[float]]


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--repetitions", type=int, default=5, metavar="N", help="at least 3 (default: 5)")
    parser.add_argument("--old", type=Path, metavar="PROGRAM", help="also measures this earlier build of `on-reenact`")
    args = parser.parse_args()
    if args.repetitions < 3:
        parser.error("--repetitions must be at least 3")
    variants = [REENACT, *PEERS]
    if args.old:
        if not args.old.is_file():
            parser.error(f"{args.old} is not a file; pass a copy of {REENACT.program}")
        variants.insert(1, Variant("Reenact, old", args.old.resolve()))

    signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        build()
        print_table(variants, measure(variants, args.repetitions))
    except KeyboardInterrupt:
        return 130
    return 0


def build() -> None:
    # With the workspace's lock file, `sim` gets the dependencies that it is tested with.
    shutil.copy(ROOT / "Cargo.lock", SOURCES)
    if subprocess.run(["cargo", "build", "--profile", "sim", "--target-dir", TARGET], cwd=SOURCES).returncode != 0:
        raise SystemExit(f"cannot build {SOURCES}")


def measure(variants: list[Variant], repetitions: int) -> Rates:
    """Runs the variants in turn, so that a change in the host's load affects them all."""
    rates: Rates = {(variant, workload): [] for workload in WORKLOADS for variant in variants}
    for _ in range(repetitions):
        for (variant, workload), values in rates.items():
            values.append(workload.units() / cpu_seconds(variant, workload))
    return rates


def cpu_seconds(variant: Variant, workload: Workload) -> float:
    command = variant.command(workload.runs)
    environment = os.environ | {"PING_PONG_CLIENTS": str(workload.clients), "PING_PONG_TRIPS": str(workload.trips)}
    # Unlike `task-clock`, this includes the exits of processes. Each program waits for its children.
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    with tempfile.TemporaryDirectory() as name:
        ended = subprocess.run(command, cwd=name, env=environment, capture_output=True, text=True)
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    if ended.returncode != 0 or f"{workload.runs} runs: {workload.runs} pass" not in ended.stdout:
        raise SystemExit(f"`{' '.join(command)}` did not pass all its runs:\n{ended.stdout}{ended.stderr}")
    return after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime


def print_table(variants: list[Variant], rates: Rates) -> None:
    print("Rates are per CPU second. A ratio is Reenact's rate divided by the row's, in the same repetition.")
    print("Each cell has the median, and the range of the repetitions.\n")
    print(f"{'':18}" + "".join(f"{workload.unit:>34}{'ratio':>19}" for workload in WORKLOADS))
    for variant in variants:
        row = f"{variant.name:18}"
        for workload in WORKLOADS:
            own = rates[variant, workload]
            ratios = [ours / theirs for ours, theirs in zip(rates[REENACT, workload], own, strict=True)]
            row += f"{summary(own, ',.0f'):>34}{'' if variant == REENACT else summary(ratios, '.2f'):>19}"
        print(row.rstrip())


def summary(values: list[float], form: str) -> str:
    return f"{statistics.median(values):{form}} ({min(values):{form}}-{max(values):{form}})"
