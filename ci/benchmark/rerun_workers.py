"""Measures how much faster commands get with more workers."""

from __future__ import annotations

import os
from collections.abc import Callable
from pathlib import Path

from rerun_load import SYSTEM
from rerun_project import Finished, Project

SLEEPING_WORKERS = 16

# The size of a set of regression tests that one command replays.
PLANS = 4

# The system files of `scripted`. Each run sleeps, and one seed in eight fails if its plan has three certain steps.
SOUND = "sleep-ms=100 long-plans"
BROKEN = f"{SOUND} loses-after-three one-in=8"


def sleeping(programs: Path, out: Path) -> None:
    def commands(jobs: int) -> dict[str, Finished]:
        project = Project([str(programs / "scripted")], out / str(jobs))
        project.write("sound", SOUND)
        project.write("broken", BROKEN)
        lines = {
            "run": ("run broken --seeds 1..400", 1),
            "fuzz": ("fuzz broken --seeds 1..400 --no-shrink", 1),
            "shrink": ("shrink target/reenact/faults-8.toml -o kept.toml", 0),
            "replay": ("replay kept.toml --system sound", 0),
            "confirm": ("confirm kept.toml --system sound", 0),
        }
        runs = {name: project.run(f"{line} --jobs {jobs}", status) for name, (line, status) in lines.items()}
        for number in range(PLANS):
            project.write(f"copy-{number}.plan", project.read("kept.toml"))
        copies = " ".join(f"copy-{number}.plan" for number in range(PLANS))
        return runs | {f"replay {PLANS}": project.run(f"replay {copies} --system sound --jobs {jobs}", 0)}

    print_speed_up(commands, SLEEPING_WORKERS)


def cores(programs: Path, out: Path) -> None:
    def commands(jobs: int) -> dict[str, Finished]:
        project = Project([str(programs / "reenact")], out / str(jobs))
        project.build_server()
        project.write("system.toml", SYSTEM.format(mode="pair"))
        runs = {"run": project.run(f"run system.toml faults --seeds 1..60 --jobs {jobs}", 1)}
        runs["fuzz"] = project.run(f"fuzz system.toml --seeds 1..60 --no-shrink --jobs {jobs}", 1)
        runs["shrink"] = project.run(f"shrink {project.first_failure()} -o kept.toml --jobs {jobs}", 0)
        project.build_server("-DFIXED")
        runs["replay"] = project.run(f"replay kept.toml --system system.toml --jobs {jobs}", 0)
        runs["confirm"] = project.run(f"confirm kept.toml --jobs {jobs}", 0)
        return runs

    print_speed_up(commands, len(os.sched_getaffinity(0)))


def print_speed_up(commands: Callable[[int], dict[str, Finished]], jobs: int) -> None:
    alone, together = commands(1), commands(jobs)
    print(f"{'command':8} {'1 worker':>10} {f'{jobs} workers':>11} {'speed-up':>9} {'CPU ratio':>10}")
    for name, one in alone.items():
        many = together[name]
        ratios = f"{one.seconds / many.seconds:9.1f} {many.cpu_seconds / one.cpu_seconds:10.2f}"
        print(f"{name:8} {one.seconds:9.1f}s {many.seconds:10.1f}s {ratios}")
