"""Reads, writes and evaluates the tables of `hits`, which have one row for each plan."""

from __future__ import annotations

import random
import re
import statistics
from collections import Counter
from pathlib import Path
from typing import NamedTuple

from planted_bugs import VIOLATIONS

CANARIES = Path(__file__).resolve().parent / "canaries"

RESAMPLES = 4000
# Keeps a bug without a hit from turning the geometric mean into zero.
ADDED_HITS = 0.5


class Row(NamedTuple):
    server: str
    # The start of the program's SHA-256.
    build: str
    scenario: str
    seed: int
    # The cost and the outcome of the run on the sound server.
    cpu_seconds: float
    trace_steps: int
    control: str
    # Names of bugs, separated by spaces.
    canaries: str
    hits: str


def bugs_of(server: str) -> list[str]:
    """The bugs that have a canary, in the order of their digits in `$BUG`."""
    names = re.findall(r"ACTS\((\w+)\)", (CANARIES / f"{server}.diff").read_text())
    return sorted({name.replace("_", "-") for name in names})


def read(file: Path) -> list[Row]:
    lines = [line.split("\t") for line in file.read_text().splitlines()]
    if len(lines) < 2 or tuple(lines[0]) != Row._fields or any(len(line) != len(Row._fields) for line in lines):
        raise SystemExit(f"{file} is not a table of plans; create one with `hits measure`")
    return [
        Row(server, build, scenario, int(seed), float(seconds), int(steps), control, canaries, hits)
        for server, build, scenario, seed, seconds, steps, control, canaries, hits in lines[1:]
    ]


def append(file: Path, row: Row) -> None:
    with file.open("a") as table:
        if not table.tell():
            print(*Row._fields, sep="\t", file=table)
        print(*row, sep="\t", file=table)


def report(files: list[Path]) -> int:
    """Prints the score of each table, and its ratio to the first. Returns the exit status."""
    tables = [read(file) for file in files]
    if len({row.server for rows in tables for row in rows}) > 1:
        raise SystemExit("the tables belong to different servers; score each server separately")
    bugs, counts = bugs_of(tables[0][0].server), [hits(rows) for rows in tables]
    for bug in bugs:
        print(f"{bug:26}", *(f"{count[bug]:5}" for count in counts))
    scored = [bug for bug in bugs if any(count[bug] for count in counts)]
    # All tables get the same added rate. The same added count would favour the smaller table.
    added_rate = ADDED_HITS / statistics.mean(map(cost, tables))
    chance = random.Random(0)
    scores = [bootstrap(rows, scored, added_rate, chance) if scored else [] for rows in tables]
    for file, rows, count, own in zip(files, tables, counts, scores):
        steps = sum(row.trace_steps for row in rows)
        print(f"\n{file}: {len(rows)} plans, {cost(rows):.0f} CPU seconds, {steps} trace steps, {count.total()} hits")
        others = [f"{row.scenario} {row.seed}: {row.control}" for row in rows if row.control != "pass"]
        print(f"  controls: {len(rows) - len(others)} pass", *others, sep="; ")
        print(f"  without a hit: {', '.join(bug for bug in bugs if not count[bug]) or 'none'}")
        if own:
            print(f"  hits per CPU second, geometric mean of {len(scored)} bugs: {with_interval(own)}")
        if own and rows is not tables[0]:
            print(f"  ratio to {files[0]}: {with_interval([new / old for new, old in zip(own, scores[0])])}")
            print(f"  lost all hits: {', '.join(bug for bug in counts[0] if not count[bug]) or 'none'}")
    return int(any(row.control in VIOLATIONS for rows in tables for row in rows))


def bootstrap(rows: list[Row], bugs: list[str], added_rate: float, chance: random.Random) -> list[float]:
    """The score of a table, and then those of its resamples. Draws whole plans, because their hits are correlated."""

    def score(sample: list[Row]) -> float:
        count, seconds = hits(sample), cost(sample)
        return statistics.geometric_mean(count[bug] / seconds + added_rate for bug in bugs)

    return [score(rows), *(score(chance.choices(rows, k=len(rows))) for _ in range(RESAMPLES))]


def with_interval(scores: list[float]) -> str:
    low, *_, high = statistics.quantiles(scores[1:], n=40)
    return f"{scores[0]:#.3g} (95% interval: {low:#.3g} to {high:#.3g})"


def hits(rows: list[Row]) -> Counter[str]:
    return Counter(bug for row in rows for bug in row.hits.split())


def cost(rows: list[Row]) -> float:
    return sum(row.cpu_seconds for row in rows)
