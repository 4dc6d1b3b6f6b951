"""Counts the CPU time of a command and of all its descendants, like `perf stat -e task-clock`.

`getrusage` misses the processes that end with their PID namespace, which have about half of the time of a run.
"""

from __future__ import annotations

import ctypes
import os
import platform
import struct
import subprocess
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

SYS_PERF_EVENT_OPEN = {"x86_64": 298, "aarch64": 241}
PERF_TYPE_SOFTWARE = 1
PERF_COUNT_SW_TASK_CLOCK = 1
PERF_ATTR_SIZE_VER0 = 64
PERF_FLAG_FD_CLOEXEC = 8
INHERIT = 1 << 1
# Users without privileges must set this bit. It affects only samples, so the count includes the time in the kernel.
EXCLUDE_KERNEL = 1 << 5

POLL_SECONDS = 0.02

# Ends the commands of all threads.
interrupted = threading.Event()


@dataclass(frozen=True)
class Metered:
    """A command that has started."""

    process: subprocess.Popen[bytes]
    counter: int

    def cpu_seconds(self) -> float:
        """The time so far, including that of descendants that still run."""
        return int(struct.unpack("Q", os.read(self.counter, 8))[0]) / 1e9

    def goes_on(self) -> bool:
        """Waits for a moment, and returns whether the command still runs."""
        if interrupted.wait(POLL_SECONDS):
            raise KeyboardInterrupt
        return self.process.poll() is None


@contextmanager
def metered(command: list[str], directory: Path, environment: dict[str, str] | None = None) -> Iterator[Metered]:
    """Starts a command, and stops it at the end of the block. It writes to `stdout` and `stderr` in its directory."""
    # The shell waits until the counter is attached, so that no descendant escapes it.
    gated = ["sh", "-c", 'read -r _ && exec "$@"', "sh", *command]
    with (directory / "stdout").open("wb") as stdout, (directory / "stderr").open("wb") as stderr:
        process = subprocess.Popen(
            gated, cwd=directory, env=environment, stdin=subprocess.PIPE, stdout=stdout, stderr=stderr
        )
    try:
        with open(open_counter(process.pid), "rb") as counter:
            assert process.stdin
            with process.stdin:
                process.stdin.write(b"\n")
            yield Metered(process, counter.fileno())
    finally:
        stop(process)


def stop(process: subprocess.Popen[bytes]) -> None:
    """Reenact finishes its run after the first signal. A second one, more than a second later, ends it at once."""
    while process.poll() is None:
        process.terminate()
        try:
            process.wait(1.5)
        except subprocess.TimeoutExpired:
            continue


def open_counter(pid: int) -> int:
    head = PERF_TYPE_SOFTWARE, PERF_ATTR_SIZE_VER0, PERF_COUNT_SW_TASK_CLOCK
    attributes = struct.pack("II Q 24x Q 16x", *head, INHERIT | EXCLUDE_KERNEL)
    number, any_cpu, no_group = SYS_PERF_EVENT_OPEN[platform.machine()], -1, -1
    rest = map(ctypes.c_long, (pid, any_cpu, no_group, PERF_FLAG_FD_CLOEXEC))
    counter = int(ctypes.CDLL(None, use_errno=True).syscall(ctypes.c_long(number), attributes, *rest))
    if counter < 0:
        why = os.strerror(ctypes.get_errno())
        raise SystemExit(f"perf_event_open fails: {why}; set kernel.perf_event_paranoid to 2, or run as root")
    return counter
