"""The cheap cases: `reenact run` on a small server in which `$BUG` switches on a bug.

A directory of such cases has `server.c`, clients in Python, system files, and `bugs.txt`. Each system file also has a
control, `none-FILE`, which switches on no bug and must pass. With a budget, a bug gets one range of seeds after the
other, until it is found or the CPU time is used up.
"""

from __future__ import annotations

import itertools
import json
import shutil
import subprocess
from dataclasses import dataclass
from pathlib import Path

import tomllib
from meter import metered
from trial import PASS, VIOLATION, VOID, Result, Seeds, Trial, TrialError, Verdict

CONTROL = "none-"

VIOLATIONS = ("safety", "liveness", "crash")


@dataclass(frozen=True)
class Planted:
    name: str
    system: Path
    servers: Path
    budget_seconds: float | None = None
    default_seeds = Seeds(1, 20)

    @property
    def names(self) -> list[str]:
        return [self.name]

    def run(self, trial: Trial) -> None:
        system = trial.prepare()
        for file in [*self.servers.iterdir(), *self.system.parent.glob("*.py")]:
            shutil.copy(file, system)
        text = self.system.read_text().replace("NAME_OF_BUG", self.name)
        (system / "system.toml").write_text(trial.contender.configure(text))
        if self.budget_seconds and not self.name.startswith(CONTROL):
            trial.report(trial, search(self.name, trial, self.budget_seconds))
            return
        status, cpu_seconds = measure(trial)
        if status not in (PASS, VIOLATION, VOID):
            raise TrialError(f"`reenact run` ends with status {status}: {(trial.directory / 'stderr').read_text()}")
        output = json.loads((trial.directory / "stdout").read_text())
        remarks = ["status 3"] if status == VOID else []
        for failure in output["failures"]:
            remarks += [f"{failure['scenario']} {failure['seed']}", failure["fingerprint"]]
        if self.name.startswith(CONTROL):
            verdict = Verdict.PASSES if status == PASS else Verdict.FAILS
        else:
            verdict = Verdict.FOUND if status == VIOLATION else Verdict.MISSED
        trial.report(trial, Result(self.name, verdict, cpu_seconds, output["runs"], "; ".join(remarks)))


def measure(trial: Trial) -> tuple[int, float]:
    """The status of `run`, and its CPU time until it keeps a failing plan. The explanation comes after that."""
    options = [f"--seeds={trial.seeds}", "--fail-fast", "--jobs=1", "--out=failures", "--json"]
    with metered([str(trial.contender.program), "run", "system/system.toml", *options], trial.directory) as run:
        while run.goes_on() and not any(trial.directory.glob("failures/*.toml")):
            pass
        cpu_seconds = run.cpu_seconds()
        while run.goes_on():
            pass
    return run.process.returncode, cpu_seconds


def search(name: str, trial: Trial, budget_seconds: float) -> Result:
    """Runs the trial's seeds, and then as many further ones, again and again. The result counts no runs."""
    spent = 0.0
    for first in itertools.count(trial.seeds.first, trial.seeds.count()):
        options = [f"--seeds={first}..{first + trial.seeds.count() - 1}", "--jobs=1", "--out=failures"]
        with metered([str(trial.contender.program), "run", "system/system.toml", *options], trial.directory) as run:
            while run.goes_on() and spent + run.cpu_seconds() < budget_seconds and not violation(trial.directory):
                pass
            spent, status, found = spent + run.cpu_seconds(), run.process.poll(), violation(trial.directory)
        if found or spent >= budget_seconds:
            break
        if status not in (PASS, VOID):
            raise TrialError(f"`reenact run` ends with status {status}: {(trial.directory / 'stderr').read_text()}")
    return Result(name, Verdict.FOUND if found else Verdict.MISSED, spent, remark=found or "")


def violation(directory: Path) -> str | None:
    """The scenario, the seed and the fingerprint of a kept violation."""
    for file in directory.glob("failures/*.toml"):
        try:
            plan = tomllib.loads(file.read_text())
        except (OSError, tomllib.TOMLDecodeError):
            # The command is still writing it.
            continue
        if plan.get("recorded", {}).get("class") in VIOLATIONS:
            return f"{plan['scenario']} {plan['seed']}; {plan['recorded']['fingerprint']}"
    return None


def read(directory: Path, servers: Path, budget_seconds: float | None) -> list[Planted]:
    """The bugs of a directory, and then its controls."""
    lines = [line.split() for line in (directory / "bugs.txt").read_text().splitlines() if not line.startswith("#")]
    bugs = [Planted(words[0], directory / f"{words[1]}.toml", servers, budget_seconds) for words in lines if words]
    return bugs + [Planted(CONTROL + file.stem, file, servers) for file in sorted(directory.glob("*.toml"))]


def build(directory: Path, servers: Path, *flags: str) -> None:
    """Compiles the two releases of the server."""
    servers.mkdir(parents=True, exist_ok=True)
    for release in (1, 2):
        program = servers / f"server-{release}"
        subprocess.run(["cc", "-O1", f"-DRELEASE={release}", *flags, "-o", program, directory / "server.c"], check=True)
