"""The terms of the benchmark. A trial runs one case for one contender and one range of seeds, and has results."""

from __future__ import annotations

import enum
import os
import re
import shutil
import subprocess
from dataclasses import dataclass
from pathlib import Path
from typing import Callable, Protocol

# The statuses of `reenact run`. `replay --bisect` has the first two.
PASS, VIOLATION, VOID = 0, 1, 3


class TrialError(Exception):
    """A trial cannot go on. The other trials do."""


class Verdict(enum.Enum):
    FOUND = "found"
    MISSED = "missed"
    PASSES = "passes"
    FAILS = "FAILS"
    SHOWN = "shown"
    NOT_SHOWN = "NOT SHOWN"
    # No kept plan shows the bug, so it counts as not found.
    UNPROVEN = "unproven"
    MEASURED = "measured"
    ERROR = "ERROR"


@dataclass(frozen=True)
class Result:
    """The result for a bug or a control. The time and the runs end at the find, or else at the end of the trial."""

    name: str
    verdict: Verdict
    cpu_seconds: float = 0
    runs: int = 0
    remark: str = ""
    is_required: bool = False
    points: int = 0

    def is_bad(self) -> bool:
        is_lost = self.is_required and self.verdict is Verdict.MISSED
        return is_lost or self.verdict in (Verdict.FAILS, Verdict.NOT_SHOWN, Verdict.ERROR)


@dataclass(frozen=True)
class Contender:
    """A build, whether it gets the hints of bugs, and lines for the table `[run]` of the system file."""

    letter: str
    program: Path
    is_hinted: bool
    setting: str

    def __str__(self) -> str:
        extras = " and ".join(filter(None, ["hints" if self.is_hinted else "", self.setting]))
        return f"{self.letter}: {self.program}" + (f" with {extras}" if extras else "")

    def configure(self, system: str) -> str:
        """Adds the setting to the text of a system file."""
        if not self.setting:
            return system
        before, *after = re.split(r"(?m)^\[run\]\n", system, maxsplit=1)
        return f"{before}\n[run]\n{self.setting}\n{''.join(after)}"


@dataclass(frozen=True)
class Seeds:
    """A range with both ends included."""

    first: int
    last: int

    def __str__(self) -> str:
        return f"{self.first}..{self.last}"

    def count(self) -> int:
        return self.last - self.first + 1


@dataclass(frozen=True)
class Trial:
    contender: Contender
    seeds: Seeds
    directory: Path
    report: Callable[[Trial, Result], None]

    def prepare(self) -> Path:
        """Empties the directory, because `fuzz` would resume a campaign. Returns the directory for the system file."""
        shutil.rmtree(self.directory, ignore_errors=True)
        # A run sees the files beside its system file, so the output must be elsewhere.
        (self.directory / "system").mkdir(parents=True)
        return self.directory / "system"

    def init(self, system: str) -> Path:
        """Prepares the directory with the files of `reenact init`, and returns the system file."""
        directory = self.prepare()
        self.reenact("init", system, directory=directory)
        file = directory / f"{system}.toml"
        # The benchmark searches for bugs that the shipped files name, and on all disk models.
        text = re.sub(r"(?ms)^known = \[.*?\]$\n", "", file.read_text())
        file.write_text(text.replace('\ndisk = "ext4"\n', '\ndisk = ["ext4", "ext4", "rough", "posix"]\n'))
        return file

    def configure(self, file: Path) -> None:
        file.write_text(self.contender.configure(file.read_text()))

    def fuzz(self, *system: str) -> list[str]:
        """The command of a campaign."""
        options = [f"--seeds={self.seeds}", "--jobs=1", "--corpus=corpus", "--no-shrink", "--json"]
        return [str(self.contender.program), "fuzz", *system, *options]

    def replay(self, plan: Path, log: Path, *options: str, directory: Path | None = None) -> tuple[int, str]:
        """The status of a run, and one text with its logs and its report. Also writes that text to `log`."""
        command = [str(self.contender.program), "replay", str(plan), *options, "--log=info", "--bisect", "--jobs=1"]
        directory = directory or self.directory
        with log.open("wb") as output:
            ended = subprocess.run(command, cwd=directory, env=self.environment(), stdout=output, stderr=output)
        return ended.returncode, log.read_bytes().decode(errors="replace")

    def reenact(self, *arguments: str, directory: Path | None = None) -> str:
        command, directory = [str(self.contender.program), *arguments], directory or self.directory
        ended = subprocess.run(command, cwd=directory, env=self.environment(), capture_output=True, text=True)
        if ended.returncode:
            raise TrialError(f"`reenact {' '.join(arguments)}` fails: {ended.stderr}")
        return ended.stdout

    def environment(self) -> dict[str, str]:
        """Names a cache that begins empty. A campaign pays for its recording runs, and its replays reuse them."""
        return {**os.environ, "REENACT_CACHE": str(self.cache()), "REENACT_CACHE_SIZE": "1GiB"}

    def cache(self) -> Path:
        return self.directory / "cache"

    def say(self, text: str) -> None:
        # A single write keeps the lines of several threads apart.
        print(f"{self.contender.letter} {self.seeds} {text}\n", end="", flush=True)


class Case(Protocol):
    """A planted bug, a control, a campaign, or the replay of a kept plan."""

    @property
    def names(self) -> list[str]:
        """The names of its results."""

    @property
    def default_seeds(self) -> Seeds: ...

    def run(self, trial: Trial) -> None:
        """Reports each result as soon as it is known."""
