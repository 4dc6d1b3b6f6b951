"""The expensive cases: `reenact fuzz` on releases that have public bugs.

A bug of a list gets a system file of `reenact init`, and a bug with a directory gets its own small file.

Different bugs share fingerprints, so the benchmark replays each failing run that could show a remaining bug. A run that
matches `shows` is a find, unless its plan also matches on the release `fixed`. Replays run beside the campaign, and
their CPU time does not count. The directory of a trial keeps each failing plan in `plans`, with the log of its replay.
"""

from __future__ import annotations

import json
import subprocess
import threading
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import tomllib
from bug import Bug
from meter import Metered, metered
from trial import PASS, VIOLATION, Result, Seeds, Trial, TrialError, Verdict

VIOLATIONS = ("safety", "liveness", "crash")

ALL_SEEDS = Seeds(1, 1_000_000)

installing = threading.Lock()


@dataclass(frozen=True)
class Options:
    releases: Path
    cpu_seconds_max: float
    shrinks: bool
    # A campaign replays at most this many runs with one fingerprint that show no bug.
    replays_max: int | None
    # Multiplies the budget of a campaign while it still misses a required bug.
    required_factor: float

    def paths(self, package: str, upgrade: str) -> list[str]:
        """The options of Reenact that select these releases."""
        releases = {"--path": package, "--upgrade-path": upgrade}
        return [f"{flag}={self.release(name)}" for flag, name in releases.items() if name]

    def release(self, package: str) -> Path:
        """Installs a package of conda-forge, unless it is there."""
        prefix = self.releases / package.replace("=", "-")
        with installing:
            if not (prefix / "bin").exists():
                channel = ["--override-channels", "--channel=conda-forge"]
                if subprocess.run(["micromamba", "create", "-y", "-q", "-p", prefix, *channel, package]).returncode:
                    raise TrialError(f"micromamba cannot install {package}")
        return prefix.resolve()


@dataclass(frozen=True)
class Public:
    """The bugs that share a system and its releases, and thus a campaign."""

    bugs: list[Bug]
    options: Options
    default_seeds = ALL_SEEDS

    @property
    def names(self) -> list[str]:
        return [bug.name for bug in self.bugs]

    def run(self, trial: Trial) -> None:
        if reason := self.bugs[0].unproven:
            trial.report(trial, Result(self.names[0], Verdict.UNPROVEN, remark=reason))
        else:
            Campaign(self, trial).search()


@dataclass(frozen=True)
class Run:
    """A run of a campaign, and the CPU time of the campaign at its end."""

    event: dict[str, Any]
    number: int
    cpu_seconds: float


class Campaign:
    def __init__(self, case: Public, trial: Trial) -> None:
        self.trial, self.options, self.remaining, self.name = trial, case.options, list(case.bugs), case.names[0]
        self.runs = 0
        self.fingerprints: Counter[str] = Counter()
        self.vain_replays: Counter[str] = Counter()
        self.skipped = 0
        first = case.bugs[0]
        file = first.copy(trial.prepare(), "system.toml") if first.directory else trial.init(first.system)
        trial.configure(file)
        (trial.directory / "plans").mkdir()
        focus = [f"--focus={word}" for word in first.hint if trial.contender.is_hinted]
        self.system = [f"system/{file.name}", *self.options.paths(first.package, first.upgrade), *focus]

    def search(self) -> None:
        """Runs until all bugs are found, or the budget or the seeds end."""
        # Another thread replays, so that this one reads the counter as soon as a run ends.
        replayer = ThreadPoolExecutor(1)
        try:
            with metered(self.trial.fuzz(*self.system), self.trial.directory, self.trial.environment()) as fuzz:
                checks: list[Future[None]] = []
                for run in self.follow(fuzz, checks):
                    checks.append(replayer.submit(self.check, run))
                cpu_seconds = fuzz.cpu_seconds()
                has_ended = fuzz.process.poll() is not None
            for check in checks:
                check.result()
        finally:
            replayer.shutdown(cancel_futures=True)
        counts = "".join(f"\n{count:7} {fingerprint}" for fingerprint, count in self.fingerprints.most_common())
        self.trial.say(f"campaign {self.name}: {self.fingerprints.total()} of {self.runs} runs fail{counts}")
        if self.remaining and has_ended and self.runs < self.trial.seeds.count():
            stderr = (self.trial.directory / "stderr").read_text()
            raise TrialError(f"`reenact fuzz` ends after {self.runs} runs, status {fuzz.process.returncode}: {stderr}")
        remark = f"failing runs that were not replayed: {self.skipped}; see --replays" if self.skipped else ""
        for bug in self.remaining:
            missed = Result(bug.name, Verdict.MISSED, cpu_seconds, self.runs, remark, bug.required)
            self.trial.report(self.trial, missed)

    def follow(self, fuzz: Metered, checks: list[Future[None]]) -> Iterator[Run]:
        """The failing runs within the budget, as they end. Raises the error of a check."""
        with (self.trial.directory / "stdout").open("rb") as stdout:
            goes_on, rest = True, b""
            while goes_on and self.remaining:
                goes_on, cpu_seconds = fuzz.goes_on(), fuzz.cpu_seconds()
                if cpu_seconds > self.budget_seconds():
                    return
                while checks and checks[0].done():
                    checks.pop(0).result()
                *lines, rest = (rest + stdout.read()).split(b"\n")
                for event in (event for event in map(json.loads, lines) if event["event"] == "run"):
                    self.runs += 1
                    if event["class"] not in ("pass", "unarmed"):
                        self.fingerprints[event["fingerprint"]] += 1
                        yield Run(event, self.runs, cpu_seconds)

    def budget_seconds(self) -> float:
        """The CPU time after which the campaign gives up on its remaining bugs."""
        # The thread that replays may remove a bug meanwhile.
        misses_required = any(bug.required for bug in self.remaining.copy())
        return self.options.cpu_seconds_max * (self.options.required_factor if misses_required else 1)

    def check(self, run: Run) -> None:
        """Keeps the plan of a failing run, and reports the remaining bugs that it shows."""
        seed, fingerprint = run.event["seed"], run.event["fingerprint"]
        plan = self.trial.directory / "plans" / f"seed-{seed}.toml"
        suspects = [bug for bug in self.remaining if bug.may_have(fingerprint)]
        if run.event["class"] not in VIOLATIONS:
            self.trial.say(f"campaign {self.name}: seed {seed} has no verdict: {fingerprint}")
            suspects = []
        if suspects and self.vain_replays[fingerprint] == self.options.replays_max:
            self.trial.say(f"campaign {self.name}: seed {seed} is not replayed, because of --replays: {fingerprint}")
            self.skipped += 1
            suspects = []
        if text := run.event.get("plan") or (suspects and self.trial.reenact("plan", *self.system, f"--seed={seed}")):
            # A recorded outcome would match `shows` and the trace, whatever a replay does.
            plan.write_text(text.partition("\n[recorded]")[0])
        if not suspects:
            return
        _, report = self.replay(plan)
        if run.event["trace"] not in report:
            raise TrialError(f"the replay of {plan} differs from the run of the campaign; this is a bug of Reenact")
        shown = [bug for bug in suspects if bug.is_in(plan, report)]
        if not shown:
            self.vain_replays[fingerprint] += 1
        for bug in shown:
            counts, control = self.control(bug, plan)
            if not counts:
                self.trial.say(f"{bug.name}: seed {seed} does not count, because {control}: {plan}")
                continue
            self.remaining.remove(bug)
            remark = f"{fingerprint}; {control}; {plan}"
            self.trial.report(self.trial, Result(bug.name, Verdict.FOUND, run.cpu_seconds, run.number, remark))
            if self.options.shrinks:
                self.shrink(bug, plan)

    def control(self, bug: Bug, plan: Path) -> tuple[bool, str]:
        """Replays a find with the fixed release in place of the newest one. Returns whether it counts, and why."""
        if not bug.fixed:
            return True, "no fixed release is known"
        text, broken = plan.read_text(), f"{self.options.release(bug.upgrade or bug.package)}/"
        if broken not in text:
            raise TrialError(f"{plan} does not name {broken}, so it cannot run on {bug.fixed}")
        control = plan.with_name(f"{plan.stem}-on-{bug.fixed}.toml")
        control.write_text(text.replace(broken, f"{self.options.release(bug.fixed)}/"))
        has_verdict, report = self.replay(control)
        if bug.is_in(control, report):
            return False, f"{bug.fixed} shows the same"
        if not has_verdict:
            return False, f"the control on {bug.fixed} has no verdict"
        return True, f"{bug.fixed} does not show it"

    def shrink(self, bug: Bug, plan: Path) -> None:
        shrunk = plan.with_name(f"{Path(bug.name).name}.toml")
        self.trial.reenact("shrink", str(plan), f"--out={shrunk}", "--budget=2m", "--jobs=1")
        before, after = (len(tomllib.loads(file.read_text()).get("steps", [])) for file in (plan, shrunk))
        result = "show it" if bug.is_in(shrunk, self.replay(shrunk)[1]) else "show another failure"
        self.trial.say(f"{bug.name}: shrunk from {before} to {after} steps, which {result}: {shrunk}")

    def replay(self, plan: Path) -> tuple[bool, str]:
        """Whether a run has a verdict, and one text with its logs and its report."""
        status, output = self.trial.replay(plan, plan.with_suffix(".log"))
        return status in (PASS, VIOLATION), output


def campaigns(bugs: list[Bug], options: Options) -> list[Public]:
    """The campaigns for the bugs of a list."""
    groups: dict[tuple[str, str, str], list[Bug]] = {}
    for bug in bugs:
        groups.setdefault((bug.system, bug.package, bug.upgrade), []).append(bug)
    return [Public(group, options) for group in groups.values()]
