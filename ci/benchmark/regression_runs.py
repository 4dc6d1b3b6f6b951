"""Follows the tutorial for one bug: finds it, shrinks it, keeps the plan, and tests other builds with that plan."""

from __future__ import annotations

import enum
import math
import os
import shutil
import time
from dataclasses import dataclass
from pathlib import Path

from meter import metered
from regression_builds import SYSTEM, KeptBug, Variant, digest
from trial import PASS, VIOLATION, VOID, TrialError

PLAN = "regressions/kept.toml"
# The bugs take seconds to find, so a longer search means that the case or the search is broken.
SEARCH_CPU_SECONDS = 90
CONFIRM_CPU_SECONDS = 120
PROBE_SECONDS = 3


class Replay(enum.Enum):
    FAILS = "caught"
    PROVES_NOTHING = "no proof"
    WARNS = "too weak"
    PASSES = "silent"


class Answer(enum.Enum):
    FIXED = "fixed"
    FAILS = "fails"
    NOT_SURE = "not sure"
    TOO_SLOW = "too slow"


@dataclass(frozen=True)
class Finished:
    # A command that was stopped at its CPU limit has no status.
    status: int | None
    output: str
    cpu_seconds: float


class Project:
    """A user's directory, in which one build replaces another. Builds, failures and plans are cached beside it."""

    def __init__(self, bug: KeptBug, program: Path, finder: Path, shrink_seconds: int, out: Path) -> None:
        self.bug, self.program, self.finder, self.shrink_seconds = bug, program, finder, shrink_seconds
        self.home = out / f"{bug.name}-{digest(repr(bug).encode())}"
        self.directory = self.home / "project"
        self.failure = self.home / f"found-by-{digest(finder.read_bytes())}" / "failure.toml"
        self.results = self.failure.parent / f"{digest(program.read_bytes())}-{shrink_seconds}s"
        self.plan = self.results / "kept.toml"
        self.spent_seconds = 0.0

    def keep_plan(self) -> None:
        if not self.failure.exists():
            self.find()
        if not self.plan.exists():
            self.shrink()

    def find(self) -> None:
        self.install(Variant.ORIGINAL)
        arguments = ["run", SYSTEM, *filter(None, [self.bug.scenario]), "--fail-fast"]
        search = self.reenact("run", arguments, (VIOLATION,), SEARCH_CPU_SECONDS, self.finder)
        if search.status is None:
            raise TrialError(f"`run` did not finish within {SEARCH_CPU_SECONDS} CPU seconds")
        # If `run` also saves a shortened plan, that one is newer, and it is the one that `run` says to shrink.
        shutil.copy(max(self.directory.glob("target/reenact/*.toml"), key=os.path.getmtime), self.failure)

    def shrink(self) -> None:
        """`shrink` has no CPU limit, because an interruption would skip the work that it does last."""
        self.install(Variant.ORIGINAL)
        failure = "target/reenact/failure.toml"
        self.write(failure, self.failure.read_text())
        budget_seconds = round(self.shrink_seconds / cpu_share())
        self.reenact("shrink", ["shrink", failure, "-o", "kept.toml", f"--budget={budget_seconds}s"], (PASS,))
        shutil.copy(self.directory / "kept.toml", self.plan)

    def replay(self, variant: Variant) -> tuple[Replay, float]:
        """Returns the result of the regression command, and its CPU seconds."""
        self.install(variant)
        self.write(PLAN, self.plan.read_text())
        run = self.reenact(f"replay-{variant.value}", ["replay", "regressions", "--system", SYSTEM])
        if run.status == PASS:
            # The question is whether the user is warned, so this reads what the user reads.
            return Replay.WARNS if "too weak" in run.output else Replay.PASSES, run.cpu_seconds
        return Replay.FAILS if run.status == VIOLATION else Replay.PROVES_NOTHING, run.cpu_seconds

    def single_run_seconds(self) -> float:
        """The cost of the shrunk plan on the fixed build. Without its recorded failure, a plan runs only once."""
        self.install(Variant.FIXED)
        self.write(PLAN, self.plan.read_text().partition("\n[recorded]")[0])
        return self.reenact("single-run", ["replay", PLAN]).cpu_seconds

    def confirm(self, variant: Variant, needs_old: bool) -> tuple[Answer, float]:
        """Returns the answer of `confirm`, and its CPU seconds."""
        self.install(variant)
        self.write("kept.toml", self.plan.read_text())
        old = ["--old", str(self.build(Variant.ORIGINAL))] if needs_old else []
        run = self.reenact(f"confirm-{variant.value}", ["confirm", "kept.toml", *old], cpu_limit=CONFIRM_CPU_SECONDS)
        answers = {PASS: Answer.FIXED, VIOLATION: Answer.FAILS, VOID: Answer.NOT_SURE, None: Answer.TOO_SLOW}
        return answers[run.status], run.cpu_seconds

    def build(self, variant: Variant) -> Path:
        return self.bug.build(variant, self.home / "builds")

    def install(self, variant: Variant) -> None:
        """Starts from a clean directory, as a CI job does."""
        shutil.rmtree(self.directory, ignore_errors=True)
        shutil.copytree(self.build(variant), self.directory, copy_function=shutil.copy)

    def write(self, name: str, text: str) -> None:
        file = self.directory / name
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text)

    def reenact(
        self,
        label: str,
        arguments: list[str],
        statuses: tuple[int, ...] = (PASS, VIOLATION, VOID),
        cpu_limit: float = math.inf,
        program: Path | None = None,
    ) -> Finished:
        # A run sees the files of the project, so the output must be elsewhere.
        logs = self.results / label
        logs.mkdir(parents=True, exist_ok=True)
        command = ["env", f"--chdir={self.directory}", str(program or self.program), *arguments, "--jobs=1"]
        cache = {"REENACT_CACHE": str(self.home / "cache"), "REENACT_CACHE_SIZE": "1GiB"}
        with metered(command, logs, os.environ | cache) as run:
            while run.goes_on() and run.cpu_seconds() < cpu_limit:
                pass
            status, cpu_seconds = run.process.poll(), run.cpu_seconds()
        self.spent_seconds += cpu_seconds
        (logs / "cpu-seconds").write_text(f"{cpu_seconds:.2f}\n")
        if status is not None and status not in statuses:
            raise TrialError(f"`{arguments[0]}` exited with status {status}; see {logs}")
        output = "".join((logs / name).read_text(errors="replace") for name in ("stdout", "stderr"))
        return Finished(status, output, cpu_seconds)


def cpu_share() -> float:
    """The share of a CPU that a busy process gets now. It converts CPU time to the wall-clock budget of `shrink`."""
    before, end = time.process_time(), time.monotonic() + PROBE_SECONDS
    while time.monotonic() < end:
        pass
    return (time.process_time() - before) / PROBE_SECONDS
