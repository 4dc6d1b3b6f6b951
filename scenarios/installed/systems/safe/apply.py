#!/usr/bin/env python3
"""Applies configurations of this directory to a system file, in place: apply.py SYSTEM.toml CONFIGURATION.toml...

The shipped system files find the bugs of FINDINGS.md. A configuration leaves out what those bugs need, so that its runs
must pass without a broad entry in `known`, which would switch off a whole check. It accepts the bugs that it cannot
avoid. The tests and the nightly campaigns use the same configurations. `NAME.toml` and `NAME.SUBJECT.toml` are those
of the system NAME.

A key of a configuration replaces that of the system file. `$ORIGINAL` stands for the replaced text in a text, and for
the replaced items as the first item of a list. The list `remove` names tables to leave out. It needs Python 3.11.
"""

from __future__ import annotations

import json
import sys
from datetime import date
from pathlib import Path
from typing import Any

import tomllib

# The tables of a system file that hold one table for each name.
NAMED = {"node", "workload", "admin", "invariant"}


def merge(table: dict[str, Any], changes: dict[str, Any]) -> None:
    for key, value in changes.items():
        if isinstance(value, dict):
            merge(table.setdefault(key, {}), value)
        elif isinstance(value, str) and "$ORIGINAL" in value:
            table[key] = value.replace("$ORIGINAL", table[key])
        elif isinstance(value, list) and value[:1] == ["$ORIGINAL"]:
            table[key] += value[1:]
        else:
            table[key] = value


def as_value(value: Any) -> str:
    """A value as TOML, which Python's library only reads."""
    if isinstance(value, dict):
        return "{ " + ", ".join(f"{json.dumps(key)} = {as_value(item)}" for key, item in value.items()) + " }"
    if isinstance(value, list):
        return "[" + ", ".join(map(as_value, value)) + "]"
    if isinstance(value, str) and "\n" in value:
        return '"""\n' + "\n".join(as_value(line)[1:-1] for line in value.split("\n")) + '"""'
    if isinstance(value, date):
        return value.isoformat()
    return json.dumps(value, ensure_ascii=False)


def as_table(name: str, table: dict[str, Any]) -> str:
    if name in NAMED:
        return "".join(as_table(f"{name}.{key}", inner) for key, inner in table.items())
    return f"\n[{name}]\n" + "".join(f"{key} = {as_value(value)}\n" for key, value in table.items())


def main(file: Path, *configurations: Path) -> None:
    system = tomllib.loads(file.read_text())
    for configuration in configurations:
        text = configuration.read_text()
        if file.name.startswith("valkey"):
            # `reenact init` makes the files of valkey from those of redis in the same way.
            text = text.replace("redis", "valkey").replace(" cluster.py", " valkey-cluster.py")
        changes = tomllib.loads(text)
        for name in changes.pop("remove", []):
            kind, _, key = name.partition(".")
            if system.get(kind, {}).pop(key, None) is None:
                sys.exit(f"{configuration}: {file} has no table `{name}`; correct the list `remove`")
        merge(system, changes)
    head = f"# Changed by {', '.join(configuration.name for configuration in configurations)}.\n"
    file.write_text(head + "".join(as_table(name, table) for name, table in system.items()))


if __name__ == "__main__":
    if len(sys.argv) < 3:
        sys.exit(__doc__)
    main(*map(Path, sys.argv[1:]))
