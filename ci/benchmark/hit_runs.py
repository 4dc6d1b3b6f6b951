"""Fills a table of `hits`: runs each plan on the sound server, and again with each bug whose canary fired."""

from __future__ import annotations

import hashlib
import itertools
import json
import os
import re
import shutil
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import hit_table
import planted_bugs
from hit_table import CANARIES, Row
from meter import metered
from planted_bugs import VIOLATIONS
from trial import PASS, VIOLATION

HERE = Path(__file__).resolve().parent
OUT = HERE.parent.parent / "target/jobs/hits"
SYSTEMS = {"raft": HERE / "planted/keys.toml", "log": HERE / "log/log.toml"}
# A run sees the files beside its plan, so the output must be elsewhere.
SYSTEM, PLAN = "system/system.toml", "system/plan.toml"

# The number of seeds in a default `run`.
SEEDS = 20
# The status of `replay --bisect` for a run that proves nothing.
SKIP = 125


def extend(table: Path, server: str, program: Path, budget_seconds: float) -> None:
    """Appends plans that the table lacks. The budget includes the recording runs and the reruns."""
    build = hashlib.sha256(program.read_bytes()).hexdigest()[:8]
    rows = hit_table.read(table) if table.exists() else []
    if any((row.server, row.build) != (server, build) for row in rows):
        raise SystemExit(f"{table} belongs to another server or build; name a new table")
    table.parent.mkdir(parents=True, exist_ok=True)
    done = {(row.scenario, row.seed) for row in rows}
    runner = Runner(server, program, build, OUT / f"{server}-{build}", hit_table.bugs_of(server))
    runner.prepare()
    scenarios = [scenario["name"] for scenario in json.loads(runner.reenact("list", "scenarios", "--json", SYSTEM))]
    for scenario, seed in order(scenarios):
        if (scenario, seed) in done:
            continue
        row = runner.measure(scenario, seed)
        hit_table.append(table, row)
        print(f"{runner.spent_seconds:.0f} s: {scenario} {seed}: {row.control}; hits: {row.hits or 'none'}", flush=True)
        if runner.spent_seconds >= budget_seconds:
            return


def order(scenarios: list[str]) -> Iterator[tuple[str, int]]:
    """The plans of a default `run`, and then of further seeds. Diagonals give a small table all seeds and scenarios."""
    for first in itertools.count(1, SEEDS):
        for diagonal, offset in itertools.product(range(len(scenarios)), range(SEEDS)):
            yield scenarios[(diagonal + offset) % len(scenarios)], first + offset


@dataclass
class Runner:
    server: str
    program: Path
    build: str
    directory: Path
    bugs: list[str]
    spent_seconds: float = 0

    def prepare(self) -> None:
        """Builds the server with canaries and the C client, and writes the system file."""
        original, source, system = SYSTEMS[self.server], self.directory / "source", self.directory / "system"
        shutil.copytree(original.parent, source, dirs_exist_ok=True)
        subprocess.run(["patch", "--silent", "--input", CANARIES / f"{self.server}.diff"], cwd=source, check=True)
        names = ",".join(self.bugs).replace("-", "_")
        planted_bugs.build(source, system, f"-DBUG_NAMES={names}", f"-include{CANARIES / 'canary.h'}")
        protocol = f"-DLOG={int(self.server == 'log')}"
        subprocess.run(["cc", "-O1", protocol, "-o", system / "client", CANARIES / "client.c"], check=True)
        for script in source.glob("*.py"):
            shutil.copy(script, system)
        text = original.read_text().replace('"NAME_OF_BUG"', self.switches(None))
        with (self.directory / SYSTEM).open("w") as file:
            for table in re.split(r"(?m)^(?=\[)", text):
                needs_python = table.startswith("[workload.")
                file.write(table if needs_python else re.sub(r"python3 -S \w+\.py", "/here/client", table))

    def switches(self, enabled: str | None) -> str:
        """The value of `$BUG`, as a TOML string."""
        return json.dumps("".join("1" if bug == enabled else "0" for bug in self.bugs))

    def measure(self, scenario: str, seed: int) -> Row:
        plan = self.reenact("plan", SYSTEM, scenario, f"--seed={seed}")
        (self.directory / f"{scenario}-{seed}.toml").write_text(plan)
        before = self.spent_seconds
        sound = self.replay(plan, None)
        seconds = round(self.spent_seconds - before, 3)
        fired = [assertion["name"].replace("_", "-") for assertion in sound["evidence"]["assertions"]]
        # If the sound server fails, a failure with a bug proves nothing.
        suspects = [] if sound["class"] in VIOLATIONS else fired
        hits = " ".join(bug for bug in suspects if self.replay(plan, bug)["class"] in VIOLATIONS)
        canaries = " ".join(fired)
        return Row(self.server, self.build, scenario, seed, seconds, sound["events"], sound["class"], canaries, hits)

    def replay(self, plan: str, bug: str | None) -> Any:
        """Returns the JSON of one run. `--bisect` skips the explanation of a failure, and `--log` its confirmation."""
        assert self.switches(None) in plan
        (self.directory / PLAN).write_text(plan.replace(self.switches(None), self.switches(bug)))
        options = ["--bisect", "--log=off", "--jobs=1", "--json"]
        output = self.reenact("replay", PLAN, *options, statuses=(PASS, VIOLATION, SKIP))
        (self.directory / PLAN).unlink()
        return json.loads(output)["plans"][0]["runs"][0]

    def reenact(self, *arguments: str, statuses: tuple[int, ...] = (PASS,)) -> str:
        cache = {"REENACT_CACHE": str(self.directory / "cache"), "REENACT_CACHE_SIZE": "1GiB"}
        with metered([str(self.program), *arguments], self.directory, os.environ | cache) as run:
            run.process.wait()
            self.spent_seconds += run.cpu_seconds()
        if run.process.returncode not in statuses:
            raise SystemExit(f"`reenact {' '.join(arguments)}` fails: {(self.directory / 'stderr').read_text()}")
        return (self.directory / "stdout").read_text()
