#!/usr/bin/env python3
"""Searches for the bugs of known-bugs.toml with the system files of `reenact init`, and prints the share found.

It replays every failing run, because different bugs share fingerprints. A run that matches `shows` is a find, unless
its plan also matches on the release `fixed`. The status is 1 if a tuned bug is missed. The budget is a number of seeds,
so the result does not depend on the speed of the host.

ci/jobs/known-bugs installs the packages and calls this script. It needs Python 3.11 and micromamba.
"""

from __future__ import annotations

import argparse
import json
import re
import shutil
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from subprocess import DEVNULL, PIPE, STDOUT
from typing import Any

import tomllib


@dataclass(frozen=True)
class Bug:
    """A table of known-bugs.toml, which explains the keys."""

    name: str
    source: str
    system: str
    what: str
    shows: str
    package: str = ""
    upgrade: str = ""
    fixed: str = ""
    needs: str = ""
    tuned: bool = False

    def is_in(self, report: str) -> bool:
        return re.search(self.shows, report) is not None


class Campaign:
    """One campaign for the bugs that share a system and its releases."""

    def __init__(self, bugs: list[Bug], program: Path, out: Path) -> None:
        self.bugs, self.program, self.out = bugs, program, out
        self.directory = out / bugs[0].name
        self.runs = self.failures = 0
        # `fuzz` would resume an earlier campaign, and skip its seeds.
        shutil.rmtree(self.directory, ignore_errors=True)
        # A run sees the files beside its system file, so the plans must be elsewhere.
        (self.directory / "system").mkdir(parents=True)
        subprocess.run([program, "init", bugs[0].system], cwd=self.directory / "system", check=True, stdout=DEVNULL)
        releases = {"--path": bugs[0].package, "--upgrade-path": bugs[0].upgrade}
        flags = [f"{flag}={self.release(package)}" for flag, package in releases.items() if package]
        self.system = [f"system/{bugs[0].system}.toml", *flags]

    def search(self, seeds: int) -> set[Bug]:
        """Prints a line about each bug, and returns those that it finds."""
        found: dict[Bug, str] = {}
        command = [str(self.program), "fuzz", *self.system, f"--seeds=1..{seeds}", "--corpus=corpus"]
        with subprocess.Popen([*command, "--no-shrink", "--json"], cwd=self.directory, stdout=PIPE) as fuzz:
            try:
                for seed, plan, report in self.failing_runs(map(json.loads, fuzz.stdout or [])):
                    for bug in (bug for bug in self.bugs if bug not in found and bug.is_in(report)):
                        counts, control = self.control(bug, plan)
                        if counts:
                            found[bug] = f"found with seed {seed}; {control}; {self.shrink(bug, plan)}: {plan}"
                        else:
                            print(f"{bug.name}: seed {seed} does not count, because {control}: {plan}", flush=True)
                    if len(found) == len(self.bugs):
                        break
            finally:
                fuzz.terminate()
        if len(found) < len(self.bugs) and self.runs < seeds:
            raise SystemExit(f"{self.directory}: the campaign ended after {self.runs} of {seeds} runs")
        for bug in self.bugs:
            result = found.get(bug, f"not found in {self.runs} runs, of which {self.failures} failed")
            remark = f" (needs {bug.needs}, so it does not count)" if bug.needs and bug in found else ""
            print(f"{bug.name}{remark}: {result}", flush=True)
        return set(found)

    def failing_runs(self, events: Iterator[dict[str, Any]]) -> Iterator[tuple[str, Path, str]]:
        """The seed, the plan and the report of each. The corpus keeps only one plan for a fingerprint."""
        for run in (event for event in events if event["event"] == "run"):
            self.runs += 1
            if run["class"] in ("pass", "unarmed"):
                continue
            self.failures += 1
            plan = self.directory / "plans" / f"seed-{run['seed']}.toml"
            plan.parent.mkdir(exist_ok=True)
            plan.write_text(self.reenact("plan", *self.system, f"--seed={run['seed']}"))
            has_verdict, report = self.replay(plan)
            if not has_verdict:
                print(f"{plan}: the run has no verdict", flush=True)
            elif run["trace"] not in report:
                raise SystemExit(f"{plan}: the replay differs from the run of the campaign; this is a bug of Reenact")
            else:
                yield run["seed"], plan, report

    def control(self, bug: Bug, plan: Path) -> tuple[bool, str]:
        """Replays a find with the fixed release in place of the newest one. Returns whether it counts, and why."""
        if not bug.fixed:
            return True, "the list names no fixed release, so it has no control"
        text, broken = plan.read_text(), f"{self.release(bug.upgrade or bug.package)}/"
        if broken not in text:
            raise SystemExit(f"{plan} does not name {broken}, so it cannot run on {bug.fixed}")
        control = plan.with_name(f"{plan.stem}-on-{bug.fixed}.toml")
        control.write_text(text.replace(broken, f"{self.release(bug.fixed)}/"))
        has_verdict, report = self.replay(control)
        if bug.is_in(report):
            return False, f"{bug.fixed} shows the same"
        if not has_verdict:
            return False, f"the control on {bug.fixed} has no verdict"
        return True, f"{bug.fixed} does not show it"

    def shrink(self, bug: Bug, plan: Path) -> str:
        """Returns words about the shrunk plan."""
        shrunk = plan.with_name(f"{bug.name}.toml")
        self.reenact("shrink", str(plan), f"--out={shrunk}", "--budget=2m")
        before, after = (len(tomllib.loads(file.read_text()).get("steps", [])) for file in (plan, shrunk))
        result = "show it" if bug.is_in(self.replay(shrunk)[1]) else "show another failure"
        return f"shrunk from {before} to {after} steps, which {result}"

    def replay(self, plan: Path) -> tuple[bool, str]:
        """Whether a run has a verdict, and one text with its plan, its logs and its report."""
        command = [str(self.program), "replay", str(plan), "--log=info", "--bisect"]
        ended = subprocess.run(command, cwd=self.directory, stdout=PIPE, stderr=STDOUT)
        return ended.returncode in (0, 1), plan.read_text() + ended.stdout.decode(errors="replace")

    def reenact(self, *arguments: str) -> str:
        ended = subprocess.run([self.program, *arguments], cwd=self.directory, capture_output=True, text=True)
        if ended.returncode:
            raise SystemExit(f"`reenact {' '.join(arguments)}` fails in {self.directory}:\n{ended.stderr}")
        return ended.stdout

    def release(self, package: str) -> Path:
        """Installs a package of conda-forge, unless it is there."""
        prefix = self.out / "releases" / package.replace("=", "-")
        if not (prefix / "bin").exists():
            subprocess.run(["micromamba", "create", "-y", "-q", "-p", prefix, "-c", "conda-forge", package], check=True)
        return prefix


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("names", nargs="*", help="the bugs to search for (default: all)")
    parser.add_argument("--program", type=Path, default=Path("target/sim/reenact"))
    parser.add_argument("--seeds", type=int, default=400, help="the seeds of each campaign")
    parser.add_argument("--out", type=Path, default=Path("target/jobs/known-bugs"), help="a directory outside of /tmp")
    args = parser.parse_args()
    bugs = [Bug(**table) for table in tomllib.loads(Path(__file__).with_suffix(".toml").read_text())["bug"]]
    if strangers := set(args.names) - {bug.name for bug in bugs}:
        parser.error(f"known-bugs.toml has no bug {', '.join(sorted(strangers))}")
    bugs = [bug for bug in bugs if bug.name in args.names or not args.names]
    campaigns: dict[tuple[str, str, str], list[Bug]] = {}
    for bug in bugs:
        campaigns.setdefault((bug.system, bug.package, bug.upgrade), []).append(bug)
    found: set[Bug] = set()
    for group in campaigns.values():
        found |= Campaign(group, args.program.resolve(), args.out.resolve()).search(args.seeds)
    tuned, unknown = {bug for bug in bugs if bug.tuned}, {bug for bug in bugs if not bug.tuned}
    counted = {bug for bug in unknown & found if not bug.needs}
    print(f"found: {len(counted)} of {len(unknown)} unknown bugs, {len(tuned & found)} of {len(tuned)} tuned")
    raise SystemExit(0 if tuned <= found else 1)


if __name__ == "__main__":
    main()
