"""Measures how often a kept plan still catches its bug after an unrelated edit.

The status is 1 if a bug cannot be measured, if a fixed build fails, or if `confirm` takes an unrelated edit for a fix.
"""

from __future__ import annotations

import argparse
import signal
import statistics
from dataclasses import dataclass
from pathlib import Path

import regression_builds
from regression_builds import KEPT, ROOT, UNRELATED, Variant
from regression_runs import Answer, Project, Replay
from trial import TrialError

HALVES = ("tuning", "sealed")
FIXED_WORDS = {
    Replay.FAILS: "FAILS",
    Replay.PROVES_NOTHING: "no proof",
    Replay.WARNS: "too weak",
    Replay.PASSES: "passes",
}
# This edit changes all later random choices, so it is the most likely to look like a fix.
FALSE_FIX = Variant.RANDOM


@dataclass(frozen=True)
class Row:
    edited: list[Replay]
    fixed: Replay
    fixed_cost_runs: float
    answers: dict[Variant, Answer]


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("names", nargs="*", default=["tuning"], metavar="NAME", help="a bug, `tuning` (the default) or `sealed`")
    add("--program", type=Path, required=True, help="a build of Reenact")
    add("--finder", type=Path, metavar="PROGRAM", help="another build for the search, to reuse its cached failures")
    add("--shrink-seconds", type=int, default=30, metavar="S", help="approximate CPU budget of `shrink` (default: 30)")
    add("--confirm", action="store_true", help="also runs `confirm` on the fix and on one unrelated edit")
    add("--old", action="store_true", help="passes `--old` to `confirm`, for builds that require it")
    add("--out", type=Path, default=ROOT / "target/jobs/regressions", metavar="DIR", help="for caches and output")
    args = parser.parse_args()
    files: dict[str, Path] = {}
    for name in args.names:
        matches = {label: file for label, file in labelled().items() if name in (label, file.parent.name)}
        if not matches:
            parser.error(f"no bug belongs to `{name}`; choose from {', '.join(labelled())}")
        files |= matches
    program, finder = args.program.resolve(), (args.finder or args.program).resolve()

    signal.signal(signal.SIGTERM, signal.default_int_handler)
    show("bug", [*(variant.value for variant in UNRELATED), "fixed", "in runs", "CPU s"])
    rows = []
    for label, file in files.items():
        try:
            project = Project(regression_builds.read(file), program, finder, args.shrink_seconds, args.out.resolve())
            rows.append(measure(label, project, args.confirm, args.old))
        except (TrialError, OSError) as error:
            show(label, [f"error: {error}"])
        except KeyboardInterrupt:
            summarize(rows, len(files))
            return 130
    summarize(rows, len(files))
    is_wrong = any(row.fixed is Replay.FAILS or row.answers.get(FALSE_FIX) is Answer.FIXED for row in rows)
    return int(is_wrong or len(rows) < len(files))


def labelled() -> dict[str, Path]:
    """The files of all bugs. The sealed bugs get numbers, because their names describe them."""
    tuning, sealed = (sorted((KEPT / half).glob("*.toml")) for half in HALVES)
    return {file.stem: file for file in tuning} | {f"sealed-{number}": file for number, file in enumerate(sealed, 1)}


def measure(label: str, project: Project, confirms: bool, needs_old: bool) -> Row:
    project.keep_plan()
    edited = [project.replay(variant)[0] for variant in UNRELATED]
    fixed, fixed_seconds = project.replay(Variant.FIXED)
    cost_runs = fixed_seconds / project.single_run_seconds()
    costs = [f"{cost_runs:.1f}", f"{project.spent_seconds:.0f}"]
    show(label, [*(result.value for result in edited), FIXED_WORDS[fixed], *costs])
    answers = {}
    if confirms:
        for variant, what in ((Variant.FIXED, "the fix"), (FALSE_FIX, "an unrelated edit")):
            answers[variant], seconds = project.confirm(variant, needs_old)
            show("", [f"`confirm` on {what}: {answers[variant].value}, after {seconds:.0f} CPU s"])
    return Row(edited, fixed, cost_runs, answers)


def show(label: str, cells: list[str]) -> None:
    print(f"{label:27}{''.join(f'{cell:11}' for cell in cells)}".rstrip(), flush=True)


def summarize(rows: list[Row], selected: int) -> None:
    print(f"\nmeasured {len(rows)} of {selected} bugs")
    if not rows:
        return
    edited = [result for row in rows for result in row.edited]
    print(f"{len(edited)} edited builds:", ", ".join(f"{result.value} {edited.count(result)}" for result in Replay))
    fixed = [row.fixed for row in rows]
    counts = ", ".join(f"{word} {fixed.count(result)}" for result, word in FIXED_WORDS.items() if result in fixed)
    median = statistics.median(row.fixed_cost_runs for row in rows)
    print(f"{len(rows)} fixed builds: {counts}; the median cost is {median:.1f} single runs")
    if rows[0].answers:
        for variant, what in ((Variant.FIXED, "fixes"), (FALSE_FIX, "unrelated edits")):
            count = sum(row.answers[variant] is Answer.FIXED for row in rows)
            print(f"`confirm` says `fixed` for {count} of {len(rows)} {what}")
