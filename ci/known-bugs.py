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


def report(program: Path, plan: Path, folder: Path) -> str:
    """The plan, the logs and the report of a failure."""
    replay: list[str | Path] = [program, "replay", plan, "--log", "info", "--bisect"]
    output = subprocess.run(replay, cwd=folder, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, check=False).stdout
    return plan.read_text() + output.decode(errors="replace")


def shrink(bug: dict[str, Any], program: Path, plan: Path, folder: Path) -> str:
    """Returns words about the shrunk plan."""
    shrunk = folder / f"{bug['name']}.toml"
    command: list[str | Path] = [program, "shrink", plan, "--out", shrunk, "--jobs=1", "--budget=2m"]
    subprocess.run(command, cwd=folder, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, check=True)
    before, after = (len(tomllib.loads(file.read_text()).get("steps", [])) for file in (plan, shrunk))
    result = "show it" if re.search(bug["shows"], report(program, shrunk, folder)) else "show another failure"
    return f"shrunk from {before} to {after} steps, which {result}"


def search(bugs: list[dict[str, Any]], program: Path, minutes: float, out: Path) -> set[str]:
    """Runs one campaign for bugs of the same releases, and prints a line about each. Returns those that it finds."""
    system, folder = bugs[0]["system"], out / f"{bugs[0]['name']}-{time.time_ns()}"
    folder.mkdir(parents=True)
    subprocess.run([program, "init", system], cwd=folder, check=True, stdout=subprocess.DEVNULL)
    command: list[str | Path] = [program, "fuzz", f"{system}.toml", f"--minutes={minutes}"]
    command += ["--jobs=1", "--no-shrink", "--json"]
    for key, flag in [("package", "--path"), ("upgrade", "--upgrade-path")]:
        command += [flag, release(bugs[0][key], out)] if key in bugs[0] else []
    began, runs, found = time.monotonic(), 0, dict[str, tuple[str, Path]]()
    with subprocess.Popen(command, cwd=folder, stdout=subprocess.PIPE, text=True) as campaign:
        for event in map(json.loads, campaign.stdout or []):
            runs += event["event"] == "run"
            if event["event"] == "run" and event["novelty"] == "new":
                when = f"in run {runs}, after {time.monotonic() - began:.0f} s"
                plan = folder / event["kept"] / "original.toml"
                text = report(program, plan, folder)
                found = {bug["name"]: (when, plan) for bug in bugs if re.search(bug["shows"], text)} | found
            if len(found) == len(bugs):
                campaign.terminate()
                break
    if runs == 0:
        raise SystemExit(f"{folder}: no run took place; the campaign ended with status {campaign.returncode}")
    for bug in bugs:
        when, plan = found.get(bug["name"], ("", folder))
        result = f"found {when}; {shrink(bug, program, plan, folder)}" if when else f"not found in {runs} runs"
        print(f"{bug['name']}: {result}: {plan}", flush=True)
    return set(found)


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
    bugs = [bug for bug in bugs if bug["name"] in args.names or not args.names]
    campaigns: dict[object, list[dict[str, Any]]] = {}
    for bug in bugs:
        campaigns.setdefault((bug["system"], bug.get("package"), bug.get("upgrade")), []).append(bug)
    found: set[str] = set()
    for group in campaigns.values():
        found |= search(group, args.program.resolve(), args.minutes, args.out.resolve())
    tuned, unknown = ({bug["name"] for bug in bugs if ("tuned" in bug) == is_tuned} for is_tuned in (True, False))
    print(f"found: {len(unknown & found)} of {len(unknown)} unknown bugs, {len(tuned & found)} of {len(tuned)} tuned")
    raise SystemExit(0 if tuned <= found else 1)


if __name__ == "__main__":
    main()
