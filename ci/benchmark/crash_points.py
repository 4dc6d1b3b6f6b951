"""Counts the distinct crash points that a default `reenact run` reaches within a CPU budget.

The time includes the recording runs and the reruns of failures, because a user pays for them, too.
"""

from __future__ import annotations

import json
import shutil
import signal
from dataclasses import dataclass
from pathlib import Path

import planted_bugs
from meter import metered
from trial import Result, Seeds, Trial, TrialError, Verdict

GROUP = "crash-points"
LOG, ETCD = NAMES = ("crash-points-log", "crash-points-etcd")
CPU_SECONDS = 300


@dataclass(frozen=True)
class CrashPoints:
    name: str
    budget_seconds: float
    default_seeds = Seeds(1, 20)

    @property
    def names(self) -> list[str]:
        return [self.name]

    def run(self, trial: Trial) -> None:
        file = trial.init("etcd") if self.name == ETCD else build_log(trial.prepare())
        trial.configure(file)
        options = [f"--seeds={trial.seeds}", "--jobs=1", "--out=failures", "--json"]
        command = [str(trial.contender.program), "run", f"system/{file.name}", *options]
        with metered(command, trial.directory, trial.environment()) as run:
            while run.goes_on() and run.cpu_seconds() < self.budget_seconds:
                pass
            # After one signal, the campaign ends its run and prints its report. That time counts.
            run.process.send_signal(signal.SIGINT)
            while run.goes_on():
                pass
            cpu_seconds = run.cpu_seconds()
        report = json.loads((trial.directory / "stdout").read_text() or "{}")
        if "explored" not in report:
            stderr = (trial.directory / "stderr").read_text()
            raise TrialError(f"`reenact run` ends without a report, status {run.process.returncode}: {stderr}")
        points, remarks = 0, [f"failures: {len(report['failures'])}"]
        for explored in report["explored"]:
            if explored["kind"] == "crash point":
                situations = explored["situations"].values()
                points = sum(len(situation["hit"]) for situation in situations)
                remarks.append(f"known points: {sum(situation['total'] for situation in situations)}")
                remarks.append(f"untried situations: {explored['situations_untried']}")
        result = Result(self.name, Verdict.MEASURED, cpu_seconds, report["runs"], "; ".join(remarks), points=points)
        trial.report(trial, result)


def build_log(directory: Path) -> Path:
    """Builds the partitioned log, and returns a system file that enables no bug."""
    source, file = Path(__file__).resolve().parent / "log", directory / "log.toml"
    planted_bugs.build(source, directory)
    shutil.copy(source / "log_client.py", directory)
    file.write_text((source / file.name).read_text().replace("NAME_OF_BUG", "none"))
    return file
