"""Measures how many aimed faults take effect per CPU second of `reenact fuzz`, with the shipped file for etcd.

The time includes the recording runs and the repetitions of failures, because a user pays for them, too.
"""

from __future__ import annotations

import json
import signal
from dataclasses import dataclass
from typing import Any

from meter import metered
from public_bugs import ALL_SEEDS, Options
from trial import Result, Trial, TrialError, Verdict

NAME = "aimed-faults"
SYSTEM, PACKAGE = "etcd", "etcd=3.4.3"


@dataclass(frozen=True)
class AimedFaults:
    options: Options
    default_seeds = ALL_SEEDS

    @property
    def names(self) -> list[str]:
        return [NAME]

    def run(self, trial: Trial) -> None:
        file = trial.init(SYSTEM)
        trial.configure(file)
        command = trial.fuzz(f"system/{file.name}", *self.options.paths(PACKAGE, ""))
        with metered(command, trial.directory, trial.environment()) as fuzz:
            while fuzz.goes_on() and fuzz.cpu_seconds() < self.options.cpu_seconds_max:
                pass
            # After one signal, the campaign ends its run and prints its report. That time counts.
            fuzz.process.send_signal(signal.SIGINT)
            while fuzz.goes_on():
                pass
            cpu_seconds = fuzz.cpu_seconds()
        events = [json.loads(line) for line in (trial.directory / "stdout").read_text().splitlines()]
        if not events or events[-1]["event"] != "report":
            stderr = (trial.directory / "stderr").read_text()
            raise TrialError(f"`reenact fuzz` ends without a report, status {fuzz.process.returncode}: {stderr}")
        kinds = {explored["kind"]: count(explored) for explored in events[-1]["explored"]}
        remark = ", ".join(f"{kind}: {faults}" for kind, faults in kinds.items() if faults)
        runs = sum(event["event"] == "run" for event in events)
        trial.report(trial, Result(NAME, Verdict.MEASURED, cpu_seconds, runs, remark, faults=sum(kinds.values())))


def count(explored: dict[str, Any]) -> int:
    """The aimed faults that took effect in one entry of `explored`."""
    hits = [ways for situation in explored["situations"].values() for ways in situation["hit"].values()]
    return sum(runs for ways in hits for way, runs in ways.items() if is_fault(explored["kind"], way))


def is_fault(kind: str, way: str) -> bool:
    """A combination is no fault of its own. A pair is one only if it names a fault, as those of 0.5.0 can."""
    return kind != "combination" and (kind != "pair" or way not in ("", "no fault"))
