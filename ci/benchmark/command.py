"""Prints the CPU time until Reenact finds each bug, for several ranges of seeds, builds and settings.

Each build with each setting is a contender, and has a letter. A trial runs one case with one worker, and keeps its
files in OUT/LETTER/SEEDS/CASE. The status is 1 if a control does not pass, a required bug is missed, a kept plan does
not show its bug, or a trial has an error. Planted bugs need `cc`; public bugs also need micromamba and the packages of
ci/install-packages.
"""

from __future__ import annotations

import argparse
import itertools
import json
import os
import shutil
import signal
import string
from concurrent.futures import ThreadPoolExecutor, as_completed
from dataclasses import replace
from pathlib import Path

import bug
import crash_points
import meter
import planted_bugs
import public_bugs
from kept_plans import KeptPlan
from table import Table
from trial import Case, Contender, Result, Seeds, Trial, TrialError, Verdict

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent.parent

INTERRUPTED = 130

# The defaults for a bug with a small file.
CPU_SECONDS = 120
REPLAYS_MAX = 5


def main() -> int:
    parser = options()
    args = parser.parse_args()
    args.out = args.out.resolve()
    for directory in (args.out, args.releases.resolve()):
        if directory.is_relative_to("/tmp"):
            parser.error(f"machines do not see {directory}; name a directory outside of /tmp")
    table, cases = Table(contenders(parser, args)), chosen_cases(parser, args)
    legend = "".join(f"{contender}\n" for contender in table.contenders)
    print(legend, flush=True)
    ranges = list(dict.fromkeys(args.seeds or (case.default_seeds for case in cases)))
    trials = [
        (case, Trial(contender, seeds, args.out / contender.letter / str(seeds) / case.names[0], table.add))
        for seeds, case, contender in itertools.product(ranges, cases, table.contenders)
        if args.seeds or seeds == case.default_seeds
    ]
    is_complete = run_all(trials, table, args.jobs)
    text = f"{legend}\n{table.text([name for case in cases for name in case.names], ranges)}"
    print(f"\n{text}", end="")
    (args.out / "table.md").write_text(text)
    return int(table.is_bad()) if is_complete else INTERRUPTED


def options() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    add = parser.add_argument
    groups = "`planted` (the default), its halves `planted-bugs` and `controls`, `open`, `sealed`, or `public`"
    add("names", nargs="*", metavar="NAME", help=f"a bug, a control, or a group: `crash-points`, {groups}")
    add("--seeds", type=seeds, action="append", metavar="A..B", help="repeatable (default: 1..20; fuzz: from 1)")
    add("--jobs", type=int, default=1, metavar="N", help="trials at the same time (default: 1)")
    add("--out", type=Path, default=ROOT / "target/jobs/benchmark", metavar="DIR", help="outside of /tmp")
    add = parser.add_argument_group("contenders; each option is repeatable").add_argument
    add("--program", type=Path, action="append", metavar="FILE", help="a build (default: target/sim/reenact)")
    add("--hinted", type=Path, action="append", metavar="FILE", help="a build that gets each hint as `--focus`")
    add("--without", type=without, action="append", dest="settings", metavar="PART,...", help="parts of the search")
    add("--setting", action="append", dest="settings", metavar="'KEY = VALUE'", help="a line for `[run]`")
    add("--no-baseline", action="store_true", help="leaves out the contenders without a setting")
    add = parser.add_argument_group("cases").add_argument
    add("--planted", type=Path, default=HERE / "planted", metavar="DIR", help="another server with planted bugs")
    budget = f"the budget of an open or sealed bug (default: {CPU_SECONDS}), of a planted bug"
    add("--cpu-seconds", type=float, metavar="S", help=f"{budget}, or of `crash-points` ({crash_points.CPU_SECONDS})")
    add("--list", type=Path, metavar="FILE", help="the bugs of `public` (default: ci/benchmark/bugs/list.toml)")
    add("--group", default=bug.TUNING, metavar="NAME", help=f"the group within that list (default: {bug.TUNING})")
    add("--releases", type=Path, default=ROOT / "target/jobs/releases", metavar="DIR", help="gets the old releases")
    add("--cpu-minutes", type=float, default=10, metavar="M", help="the budget of a campaign of a list (default: 10)")
    add("--required-factor", type=float, default=1, metavar="F", help="multiplies it while a required bug is missing")
    add("--shrink", action="store_true", help="shrinks each find of a public bug")
    replays = f"replays for each fingerprint that may show no bug (default: {REPLAYS_MAX}; for a list, no limit)"
    add("--replays", type=int, metavar="N", help=replays)
    add("--check-plans", action="store_true", help="replays the plans of open or sealed bugs, in place of a search")
    add("--skip-fixed", action="store_true", help="with --check-plans, leaves out the fixed releases")
    return parser


def seeds(text: str) -> Seeds:
    first, last = map(int, text.split(".."))
    if not 0 <= first <= last:
        raise ValueError(text)
    return Seeds(first, last)


def without(text: str) -> str:
    return f"without = {json.dumps(text.split(','))}"


def contenders(parser: argparse.ArgumentParser, args: argparse.Namespace) -> list[Contender]:
    plain: list[Path] = args.program or ([] if args.hinted else [ROOT / "target/sim/reenact"])
    builds = [(path.resolve(), False) for path in plain] + [(path.resolve(), True) for path in args.hinted or []]
    for program, _ in builds:
        if not program.is_file() or not os.access(program, os.X_OK):
            parser.error(f"{program} is no program; build it, or name another with --program")
    settings = ([] if args.no_baseline else [""]) + (args.settings or [])
    kinds = [(program, is_hinted, setting) for program, is_hinted in builds for setting in settings]
    if not 1 <= len(kinds) <= len(string.ascii_uppercase):
        parser.error(f"the options give {len(kinds)} contenders; name 1 to {len(string.ascii_uppercase)}")
    return [Contender(letter, *kind) for letter, kind in zip(string.ascii_uppercase, kinds)]


def chosen_cases(parser: argparse.ArgumentParser, args: argparse.Namespace) -> list[Case]:
    """The cases that the names select. Builds the server if one of them needs it."""
    servers = args.out / "servers"
    planted = planted_bugs.read(args.planted.resolve(), servers, args.cpu_seconds)
    listed = bug.read_list(args.list or bug.LIST, args.group)
    names = chosen_names(parser, args, {case.name for case in planted}, {one.name for one in listed})
    small = [bug.read_directory(name) for group in bug.SETS for name in bug.names_in(group) if name in names]
    if (args.hinted or args.check_plans) and (others := names - {one.name for one in small}):
        parser.error(f"only open and sealed bugs have hints and plans; leave out {', '.join(sorted(others))}")
    args.out.mkdir(parents=True, exist_ok=True)
    if planted := [case for case in planted if case.name in names]:
        planted_bugs.build(args.planted, servers)
    releases = args.releases.resolve()
    long = public_bugs.Options(releases, args.cpu_minutes * 60, args.shrink, args.replays, args.required_factor)
    replays_max = REPLAYS_MAX if args.replays is None else args.replays
    short = replace(long, cpu_seconds_max=args.cpu_seconds or CPU_SECONDS, replays_max=replays_max)
    if args.check_plans:
        return [KeptPlan(one, short, not args.skip_fixed) for one in small]
    points_seconds = args.cpu_seconds or crash_points.CPU_SECONDS
    return [
        *planted,
        *(public_bugs.Public([one], short) for one in small),
        *public_bugs.campaigns([one for one in listed if one.name in names], long),
        *(crash_points.CrashPoints(name, points_seconds) for name in crash_points.NAMES if name in names),
    ]


def chosen_names(
    parser: argparse.ArgumentParser, args: argparse.Namespace, planted: set[str], listed: set[str]
) -> set[str]:
    """The names of the results that the command line selects."""
    controls = {name for name in planted if name.startswith(planted_bugs.CONTROL)}
    sets = {group: set(bug.names_in(group)) for group in bug.SETS}
    small = {name for members in sets.values() for name in members}
    meanings = {name: {name} for name in (*planted, *listed, *small, *crash_points.NAMES)}
    meanings[crash_points.GROUP] = set(crash_points.NAMES)
    # A bug can have a directory and be in a list. Its bare name means the directory, unless `--list` is given.
    meanings |= {Path(name).name: {name} for name in small if not (args.list and Path(name).name in listed)}
    meanings |= {"planted": planted, "planted-bugs": planted - controls, "controls": controls, "public": listed, **sets}
    words = args.names or ["open" if args.check_plans or args.hinted else "planted"]
    if strangers := [word for word in words if not meanings.get(word)]:
        parser.error(f"no case belongs to {', '.join(strangers)}; check the name, --planted and --list")
    return {name for word in words for name in meanings[word]}


def run_all(trials: list[tuple[Case, Trial]], table: Table, jobs: int) -> bool:
    """Returns whether all trials have run. SIGINT and SIGTERM stop them."""

    def run(case: Case, trial: Trial) -> None:
        try:
            case.run(trial)
        except TrialError as error:
            known = table.column(trial.seeds, trial.contender)
            # An error after the last find replaces that find.
            for name in [name for name in case.names if name not in known] or case.names[-1:]:
                table.add(trial, Result(name, Verdict.ERROR, remark=f"{str(error).strip()}; see {trial.directory}"))
        finally:
            shutil.rmtree(trial.cache(), ignore_errors=True)

    signal.signal(signal.SIGTERM, signal.default_int_handler)
    pool = ThreadPoolExecutor(jobs)
    try:
        for done in as_completed([pool.submit(run, *trial) for trial in trials]):
            done.result()
    except KeyboardInterrupt:
        return False
    finally:
        meter.interrupted.set()
        pool.shutdown(cancel_futures=True)
    return True
