"""Checks that `run`, `shrink` and `confirm` write the same plans and conclusions with any workers and load."""

from __future__ import annotations

import re
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from rerun_project import Project
from trial import TrialError

# The numbers of workers and of busy loops.
CONDITIONS = ((1, 0), (4, 0), (4, 8))

SYSTEM = """[node.db]
count = 2
command = "exec /here/server {mode}"
ready = "true"

[run]
time = "5s"
recovery = "2s"
alarms = ["CORRUPT"]
disk = "posix"
"""

STORE_DEFECTS = ("tikv-18030", "tikv-11746", "pd-4045")
EXAMPLE_DEFECTS = ("early-format", "unsaved-voters", "stale-split", "eager-collector")
SERVER_MODES = ("unsynced", "lock", "pair")

# The cargo alias of the example passes these arguments to its test program.
EXAMPLE_ARGUMENTS = ["--exact", "--nocapture", "-q", "--", "simulate", "reenact"]

# The only output that may differ: real time, such as "in 1.2s".
REAL_TIME = re.compile(r"\b(in|after) [0-9.]+ ?(ms|s|min)\b.*")


@dataclass(frozen=True)
class Failure:
    name: str
    program: list[str]
    has_system_file: bool = False


def compare(programs: Path, example: Path, out: Path) -> None:
    reenact = [str(programs / "reenact")]
    failures = [
        *(Failure(name, reenact) for name in STORE_DEFECTS),
        *(Failure(name, [str(example), *EXAMPLE_ARGUMENTS]) for name in EXAMPLE_DEFECTS),
        *(Failure(name, reenact, has_system_file=True) for name in SERVER_MODES),
    ]
    differing = 0
    for failure in failures:
        results = []
        for jobs, loops in CONDITIONS:
            with busy_loops(loops):
                results.append(conclusions(failure, jobs, out / failure.name))
            for name, text in results[-1].items():
                (out / f"{failure.name}.{jobs}-{loops}.{name}").write_text(text)
        names = sorted(
            {name for other in results for name in other | results[0] if other.get(name) != results[0].get(name)}
        )
        print(f"{failure.name:16} {len(results[0]):3} texts; differing: {', '.join(names) or 'none'}", flush=True)
        differing += bool(names)
    if differing:
        raise TrialError(f"{differing} failures have differing texts; see {out}")


def conclusions(failure: Failure, jobs: int, home: Path) -> dict[str, str]:
    """The output of each command, and the plans and reports that they write."""
    project = Project(failure.program, home)
    options = f"--jobs {jobs} --run-timeout 20m"
    search = f"--defect {failure.name}"
    if failure.has_system_file:
        project.build_server()
        project.write("system.toml", SYSTEM.format(mode=failure.name))
        search = "system.toml faults"
    runs = {"run": project.run(f"run {search} --seeds 1..200 --fail-fast {options}", 1)}
    runs["shrink"] = project.run(f"shrink {project.first_failure()} -o kept.toml --budget 60m {options}", 0)
    plans = {"kept.toml": project.read("kept.toml")}
    if failure.has_system_file:
        project.build_server("-DFIXED")
    runs["confirm"] = project.run(f"confirm kept.toml --budget 60m {options}", 0 if failure.has_system_file else 1)
    for pattern in ("*.toml", "*.txt"):
        plans |= {path.name: path.read_text() for path in project.directory.glob(f"target/reenact/{pattern}")}
    return plans | {name: REAL_TIME.sub("", run.output) for name, run in runs.items()}


@contextmanager
def busy_loops(count: int) -> Iterator[None]:
    loops = [subprocess.Popen(["sh", "-c", "while :; do :; done"]) for _ in range(count)]
    try:
        yield
    finally:
        for loop in loops:
            loop.kill()
            loop.wait()
