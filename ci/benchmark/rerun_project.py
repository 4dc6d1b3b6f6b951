"""Runs commands in a fresh directory, and measures them."""

from __future__ import annotations

import os
import shutil
import subprocess
import time
from dataclasses import dataclass
from pathlib import Path

import meter
from trial import TrialError

SERVER = Path(__file__).resolve().parent / "rerun_server.c"


@dataclass(frozen=True)
class Finished:
    status: int
    output: str
    seconds: float
    cpu_seconds: float
    # The largest drop in the host's available memory. It includes the simulated disks, and any other work on the host.
    memory_mib: int


class Project:
    def __init__(self, program: list[str], home: Path) -> None:
        self.program, self.home, self.directory = program, home, home / "project"
        shutil.rmtree(home, ignore_errors=True)
        self.directory.mkdir(parents=True)

    def build_server(self, *flags: str) -> None:
        subprocess.run(["cc", "-O1", *flags, "-o", self.directory / "server", SERVER], check=True)

    def write(self, name: str, text: str) -> None:
        (self.directory / name).write_text(text)

    def read(self, name: str) -> str:
        return (self.directory / name).read_text()

    def first_failure(self) -> str:
        """The path of the first plan that `run` has saved, by name."""
        return str(min(self.directory.glob("target/reenact/*.toml")).relative_to(self.directory))

    def run(self, line: str, *statuses: int) -> Finished:
        # A run sees the files of the project, so the output must be elsewhere.
        command = ["env", "-C", str(self.directory), *self.program, *line.split()]
        environment = os.environ | {"REENACT_CACHE": str(self.home / "cache")}
        began = time.monotonic()
        before = least = available_mib()
        with meter.metered(command, self.home, environment) as run:
            while run.goes_on():
                least = min(least, available_mib())
            seconds, cpu_seconds = time.monotonic() - began, run.cpu_seconds()
        if run.process.returncode not in statuses:
            raise TrialError(f"`{line}` exits with {run.process.returncode}; see its output in {self.home}")
        output = (self.home / "stdout").read_text()
        return Finished(run.process.returncode, output, seconds, cpu_seconds, before - least)


def available_mib() -> int:
    fields = dict(line.split(":") for line in Path("/proc/meminfo").read_text().splitlines())
    return int(fields["MemAvailable"].split()[0]) // 1024
