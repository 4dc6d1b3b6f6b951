"""Reads the bugs in `kept`, and builds each program with its bug, with an unrelated edit, or with its fix.

A bug's file has these keys. Paths are relative to the repository.

* `server`: a file in `kept/servers` that supplies the keys that the bug does not set.
* `sources`: patterns for the source files.
* `build`: a shell command that fills `$OUT`. `$BUG` is the bug's name or `none`, and `$LEVEL` the optimisation level.
* `system`: the text of the system file, unless `build` writes it. It is the same for all variants.
* `scenario`: optional; the only scenario to search.
* `edit.VARIANT`: a `file`, a text that it has once (`old`), and the replacement (`new`). `edit.all` always applies.
"""

from __future__ import annotations

import enum
import hashlib
import os
import shutil
import subprocess
import tempfile
from dataclasses import dataclass
from pathlib import Path

import tomllib
from trial import TrialError

KEPT = Path(__file__).resolve().parent / "kept"
ROOT = KEPT.parents[2]
SYSTEM = "system.toml"


class Variant(enum.Enum):
    ORIGINAL = "original"
    LOG_LINE = "log-line"
    RANDOM = "random"
    FILE = "file"
    TIMEOUT = "timeout"
    OPTIMISED = "optimised"
    FIXED = "fixed"


UNRELATED = [variant for variant in Variant if variant not in (Variant.ORIGINAL, Variant.FIXED)]


@dataclass(frozen=True)
class Edit:
    file: str
    old: str
    new: str


@dataclass(frozen=True)
class KeptBug:
    name: str
    sources: dict[str, str]
    command: str
    system: str
    scenario: str | None
    edits: dict[str, Edit]

    def build(self, variant: Variant, builds: Path) -> Path:
        """Returns a directory with the programs and the system file. It is built only if it is missing."""
        built = builds / variant.value
        if built.exists():
            return built
        builds.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=builds) as scratch:
            for name, text in self.edited(variant).items():
                Path(scratch, name).write_text(text)
            out = Path(scratch, "out")
            out.mkdir()
            (out / SYSTEM).write_text(self.system)
            bug = "none" if variant is Variant.FIXED else self.name
            level = "2" if variant is Variant.OPTIMISED else "1"
            environment = os.environ | {"OUT": out.name, "BUG": bug, "LEVEL": level}
            if subprocess.run(["sh", "-ec", self.command], cwd=scratch, env=environment).returncode:
                raise TrialError(f"the variant `{variant.value}` does not build")
            if variant is not Variant.ORIGINAL and contents(out) == contents(self.build(Variant.ORIGINAL, builds)):
                raise TrialError(f"the variant `{variant.value}` equals the original; set `edit.{variant.value}`")
            shutil.move(out, built)
        return built

    def edited(self, variant: Variant) -> dict[str, str]:
        sources = dict(self.sources)
        for name in ("all", variant.value):
            if edit := self.edits.get(name):
                if sources.get(edit.file, "").count(edit.old) != 1:
                    raise TrialError(f"{edit.file} must contain `{edit.old}` exactly once; update `edit.{name}`")
                sources[edit.file] = sources[edit.file].replace(edit.old, edit.new)
        return sources


def read(file: Path) -> KeptBug:
    keys = tomllib.loads(file.read_text())
    if "server" in keys:
        keys = tomllib.loads((KEPT / "servers" / keys["server"]).read_text()) | keys
    sources = {path.name: path.read_text() for pattern in keys["sources"] for path in sorted(ROOT.glob(pattern))}
    edits = {name: Edit(**edit) for name, edit in keys["edit"].items()}
    return KeptBug(file.stem, sources, keys["build"], keys.get("system", ""), keys.get("scenario"), edits)


def contents(directory: Path) -> dict[str, bytes]:
    return {file.name: file.read_bytes() for file in directory.iterdir()}


def digest(content: bytes) -> str:
    return hashlib.sha256(content).hexdigest()[:8]
