"""Replays the plan that is kept with a bug, to test that the simulation can show the bug and that its patterns match.

Without this test, a miss could be the fault of a pattern, and not of the search.
"""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path

from bug import Bug, fingerprint_in
from public_bugs import Options
from trial import PASS, VIOLATION, Result, Seeds, Trial, Verdict


@dataclass(frozen=True)
class KeptPlan:
    bug: Bug
    options: Options
    tries_fixed: bool
    # This only names the column. A plan has its own seed.
    default_seeds = Seeds(1, 1)

    @property
    def names(self) -> list[str]:
        return [self.bug.name]

    def run(self, trial: Trial) -> None:
        verdict, remark = self.check(trial, self.bug.copy(trial.prepare(), "plan.toml"))
        trial.report(trial, Result(self.bug.name, verdict, remark=remark))

    def check(self, trial: Trial, plan: Path) -> tuple[Verdict, str]:
        bug, log = self.bug, trial.directory / "plan.log"
        status, output = self.replay(trial, plan, log, bug.package, bug.upgrade)
        fingerprint = fingerprint_in(output)
        if status != VIOLATION or not bug.is_in(plan, output):
            if bug.unproven:
                return Verdict.UNPROVEN, bug.unproven
            problems = {PASS: "the plan passes", VIOLATION: f"the patterns do not match {fingerprint}"}
            return Verdict.NOT_SHOWN, f"{problems.get(status, 'the plan has no verdict')}; see {log}"
        if bug.unproven:
            return Verdict.ERROR, "the plan shows the bug; remove `unproven` from its bug.toml"
        if not bug.fixed or not self.tries_fixed:
            return Verdict.SHOWN, f"{fingerprint}; no fixed release was tried"
        log = trial.directory / "plan-on-fixed.log"
        releases = (bug.package, bug.fixed) if bug.upgrade else (bug.fixed, "")
        status, output = self.replay(trial, plan, log, *releases)
        if bug.is_in(plan, output):
            return Verdict.NOT_SHOWN, f"{bug.fixed} shows the same; see {log}"
        if status not in (PASS, VIOLATION):
            return Verdict.NOT_SHOWN, f"the control on {bug.fixed} has no verdict; see {log}"
        return Verdict.SHOWN, f"{fingerprint}; {bug.fixed} does not show it"

    def replay(self, trial: Trial, plan: Path, log: Path, package: str, upgrade: str) -> tuple[int, str]:
        # The plan names no directory, so its machines see the working directory as `/here`.
        return trial.replay(plan, log, *self.options.paths(package, upgrade), directory=plan.parent)
