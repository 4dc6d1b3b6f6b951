#!/usr/bin/env python3
"""Searches for the bugs of known-bugs.toml with the system files of `reenact init`, and prints the share found.

Each search has one worker, so its real time is at least its processor time. It needs Python 3.11, micromamba, and the
packages of .ci/run. A match of `shows` is a hint: the kept plan says whether it is that bug.
"""

from __future__ import annotations

import argparse
import json
import re
import subprocess
import time
from pathlib import Path
from typing import Any

import tomllib


def release(package: str, folder: Path) -> Path:
    """Installs a package of conda-forge, unless it is there."""
    prefix = folder / "releases" / package.replace("=", "-")
    if not prefix.exists():
        subprocess.run(["micromamba", "create", "-y", "-q", "-p", prefix, "-c", "conda-forge", package], check=True)
    return prefix


def shows(bug: dict[str, Any], program: Path, plan: Path, folder: Path) -> bool:
    """Whether the plan, the report or the logs of a kept failure have the pattern of the bug."""
    replay: list[str | Path] = [program, "replay", plan, "--log", "info", "--bisect"]
    output = subprocess.run(replay, cwd=folder, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, check=False).stdout
    return re.search(bug["shows"], plan.read_text() + output.decode(errors="replace")) is not None


def shrink(bug: dict[str, Any], program: Path, plan: Path, folder: Path) -> str:
    """Returns words about the shrunk plan."""
    shrunk = folder / "shrunk.toml"
    command: list[str | Path] = [program, "shrink", plan, "--out", shrunk, "--jobs=1", "--budget=2m"]
    subprocess.run(command, cwd=folder, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, check=True)
    before, after = (len(tomllib.loads(file.read_text()).get("steps", [])) for file in (plan, shrunk))
    result = "show it" if shows(bug, program, shrunk, folder) else "show another failure"
    return f"shrunk from {before} to {after} steps, which {result}"


def search(bug: dict[str, Any], program: Path, minutes: float, out: Path) -> tuple[bool, str]:
    """Returns whether a campaign finds the bug, and a line about it."""
    folder = out / f"{bug['name']}-{time.time_ns()}"
    folder.mkdir(parents=True)
    subprocess.run([program, "init", bug["system"]], cwd=folder, check=True, stdout=subprocess.DEVNULL)
    command: list[str | Path] = [program, "fuzz", f"{bug['system']}.toml", f"--minutes={minutes}"]
    command += ["--jobs=1", "--no-shrink", "--json"]
    for key, flag in [("package", "--path"), ("upgrade", "--upgrade-path")]:
        command += [flag, release(bug[key], out)] if key in bug else []
    began, runs, others = time.monotonic(), 0, set()
    with subprocess.Popen(command, cwd=folder, stdout=subprocess.PIPE, text=True) as campaign:
        for event in map(json.loads, campaign.stdout or []):
            runs += event["event"] == "run"
            if event["event"] == "run" and event["novelty"] == "new":
                seconds, plan = time.monotonic() - began, folder / event["kept"] / "original.toml"
                if shows(bug, program, plan, folder):
                    campaign.terminate()
                    shrunk = shrink(bug, program, plan, folder)
                    return True, f"found in run {runs}, after {seconds:.0f} s; {shrunk}: {folder}"
                others.add(event["fingerprint"])
    if runs == 0:
        raise SystemExit(f"{bug['name']}: no run took place; the campaign ended with status {campaign.returncode}")
    return False, f"not found in {runs} runs; {len(others)} other kinds of failure: {folder}"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("names", nargs="*", help="the bugs to search for (default: all)")
    parser.add_argument("--program", type=Path, default=Path("target/sim/reenact"))
    parser.add_argument("--minutes", type=float, default=10, help="the time for each bug")
    parser.add_argument("--out", type=Path, default=Path("target/known-bugs"), help="a folder outside of /tmp")
    args = parser.parse_args()
    bugs = tomllib.loads(Path(__file__).with_suffix(".toml").read_text())["bug"]
    if unknown := set(args.names) - {bug["name"] for bug in bugs}:
        parser.error(f"known-bugs.toml has no bug {', '.join(sorted(unknown))}")
    results: dict[bool, list[bool]] = {False: [], True: []}
    for bug in (bug for bug in bugs if bug["name"] in args.names or not args.names):
        is_found, line = search(bug, args.program.resolve(), args.minutes, args.out.resolve())
        results[bug.get("tuned", False)].append(is_found)
        print(f"{bug['name']}: {line}", flush=True)
    for is_tuned, found in results.items():
        print(f"{sum(found)} of {len(found)} {'tuned' if is_tuned else 'unknown'} bugs found")
    raise SystemExit(0 if all(results[True]) else 1)


if __name__ == "__main__":
    main()
