"""Public bugs, and the patterns that tell whether a run shows one.

A bug is a table of a list such as bugs/list.toml, or a directory below `bugs` with a small system file and a plan.
"""

from __future__ import annotations

import re
import shutil
import subprocess
from dataclasses import dataclass, field
from pathlib import Path

import tomllib
from trial import TrialError

BUGS = Path(__file__).resolve().parent / "bugs"
SETS = ("open", "sealed")
LIST = BUGS / "list.toml"
TUNING = "tuning"

HINT_WORDS_MAX = 3


@dataclass(frozen=True)
class Bug:
    """The head of bugs/list.toml explains the keys of a list, and README.md those of `bug.toml`."""

    name: str
    source: str
    what: str
    group: str = TUNING
    system: str = ""
    shows: str = ""
    fingerprint: str = ""
    package: str = ""
    upgrade: str = ""
    fixed: str = ""
    required: bool = False
    hint: list[str] = field(default_factory=list)
    unproven: str = ""
    directory: Path | None = None

    def may_have(self, fingerprint: str) -> bool:
        return re.search(self.fingerprint, fingerprint) is not None

    def is_in(self, plan: Path, output: str) -> bool:
        """Whether the output of a plan's replay shows the bug. Only the patterns of lists also see the plan."""
        text = output if self.directory else plan.read_text() + output
        return self.may_have(fingerprint_in(output)) and re.search(self.shows, text) is not None

    def copy(self, target: Path, name: str) -> Path:
        """Copies `system.toml` or `plan.toml` with the files that it needs, and returns the copy."""
        assert self.directory
        shutil.copytree(self.directory, target, dirs_exist_ok=True)
        for other in {"bug.toml", "plan.toml", "system.toml"} - {name}:
            (target / other).unlink()
        text = (target / name).read_text()
        for client in (BUGS / "clients").glob("*.py"):
            if re.search(rf"\b{re.escape(client.name)}\b", text) and not (target / client.name).exists():
                shutil.copy(client, target)
        for source in target.glob("*.c"):
            library = source.with_suffix(".so")
            if library.name in text and subprocess.run(["cc", "-shared", "-fPIC", "-o", library, source]).returncode:
                raise TrialError(f"cc cannot build {source}")
        return target / name


def fingerprint_in(output: str) -> str:
    """The fingerprint in the output of a replay, or the empty text for a pass."""
    fingerprints: list[str] = re.findall(r"(?m)^ *fingerprint: (.*)", output)
    return fingerprints[-1] if fingerprints else ""


def read_list(file: Path, group: str) -> list[Bug]:
    """The bugs of one group in a list."""
    bugs = [checked(Bug(**table), file) for table in tomllib.loads(file.read_text())["bug"]]
    groups = sorted({bug.group for bug in bugs})
    if group not in groups:
        raise SystemExit(f"{file} has no group {group}; name one of {', '.join(groups)}")
    return [bug for bug in bugs if bug.group == group]


def names_in(group: str) -> list[str]:
    """The names in one of `SETS`, such as `open/etcd-purge-during-stop`. Opens no file, so a set stays sealed."""
    return sorted(f"{group}/{file.parent.name}" for file in (BUGS / group).glob("*/bug.toml"))


def read_directory(name: str) -> Bug:
    file = BUGS / name / "bug.toml"
    try:
        bug = Bug(name=name, directory=file.parent, **tomllib.loads(file.read_text()))
    except (TypeError, tomllib.TOMLDecodeError) as error:
        raise SystemExit(f"{file}: {error}; ci/benchmark/README.md lists the keys") from error
    if not isinstance(bug.hint, list) or not 1 <= len(bug.hint) <= HINT_WORDS_MAX:
        raise SystemExit(f"{file}: `hint` must be a list of 1 to {HINT_WORDS_MAX} words")
    if missing := [other for other in ("system.toml", "plan.toml") if not file.with_name(other).is_file()]:
        raise SystemExit(f"{file.parent} lacks {' and '.join(missing)}")
    return checked(bug, file)


def checked(bug: Bug, file: Path) -> Bug:
    if not bug.shows and not bug.fingerprint:
        raise SystemExit(f"{file}: any failure would match {bug.name}; add `shows` or `fingerprint`")
    for pattern in (bug.shows, bug.fingerprint):
        try:
            re.compile(pattern)
        except re.error as error:
            raise SystemExit(f"{file}: a pattern of {bug.name} is invalid: {error}") from error
    return bug
