"""The protocol of redis and valkey, and the notation of operations.

An operation is one line. Its words have spaces between them, and its commands ` ; `:

    MULTI ; SET a 1 ; INCR a      a transaction
    LUA ; SET a 1 ; INCR a        a script that calls these commands
    SLEEP 1.5                     a pause, in seconds

`""` is an empty word, and `\\x00` a byte. `@s+5` and `@ms+5` are times from now, and `@900*x` is a long word.
Text is Latin-1, so that every byte has a form.
"""

from __future__ import annotations

import re
import socket
import time
from collections.abc import Sequence
from typing import Any

# It gets the commands as arguments, each behind its number of words.
SCRIPT = """local at = 1
while ARGV[at] do redis.pcall(unpack(ARGV, at + 1, at + ARGV[at])); at = at + ARGV[at] + 1 end"""
SPECIAL = re.compile(r"@(s|ms)([+-]\d+)|@(\d+)\*(.+)")


class Error(str):
    """An error that the server has answered."""


class Link:
    """A connection to a host, or to the path of a socket."""

    def __init__(self, address: str, patience: float = 10) -> None:
        if address.startswith("/"):
            self.socket = socket.socket(socket.AF_UNIX)
            self.socket.settimeout(patience)
            self.socket.connect(address)
        else:
            host, _, port = address.partition(":")
            # A name as bytes saves the import of the codec for names.
            self.socket = socket.create_connection((host.encode(), int(port or 6379)), patience)  # type: ignore
        self.file = self.socket.makefile("rb", 1 << 16)

    def send(self, commands: Sequence[Sequence[object]]) -> None:
        parts = [
            f"*{len(it)}\r\n" + "".join([f"${len(word)}\r\n{word}\r\n" for word in map(str, it)]) for it in commands
        ]
        self.socket.sendall("".join(parts).encode("latin-1"))

    def answer(self) -> Any:
        line = self.file.readline()
        if not line:
            raise ConnectionError("the server has closed the connection")
        kind, rest = line[:1], line[1:-2]
        if kind == b"$":
            return None if rest == b"-1" else self.file.read(int(rest) + 2)[:-2].decode("latin-1")
        if kind == b"*":
            return None if rest == b"-1" else [self.answer() for _ in range(int(rest))]
        if kind == b":":
            return int(rest)
        return Error(rest.decode("latin-1")) if kind == b"-" else rest.decode("latin-1")

    def many(self, commands: Sequence[Sequence[object]]) -> list[Any]:
        """Sends commands in a pipeline. An error is one of the answers."""
        self.send(commands)
        return [self.answer() for _ in commands]

    def __call__(self, *words: object) -> Any:
        """Sends one command, and ends the program if the server refuses it."""
        [found] = self.many([words])
        if isinstance(found, Error):
            raise SystemExit(f"{words[0]} fails: {found}")
        return found

    def info(self, *sections: str) -> dict[str, str]:
        return dict(line.split(":", 1) for line in self("INFO", *sections).splitlines() if ":" in line)


def pairs(flat: list[Any]) -> dict[str, Any]:
    return dict(zip(flat[::2], flat[1::2]))


def escaped(text: str) -> str:
    """Writes any bytes as one word."""
    return text.encode("unicode_escape").decode().replace(" ", r"\x20") or '""'


def meaning(word: str) -> str:
    """The bytes for which a word of an operation stands now."""
    if word[0] == "@" and (special := SPECIAL.fullmatch(word)):
        unit, later, count, part = special.groups()
        return str(int(time.time() * (1000 if unit == "ms" else 1)) + int(later)) if unit else part * int(count)
    return word.encode().decode("unicode_escape") if "\\" in word else "" if word == '""' else word


def requests(operation: str) -> list[list[str]]:
    """The requests that carry out an operation."""
    first, *others = [[meaning(word) for word in command.split()] for command in operation.split(" ; ")]
    if first == ["LUA"]:
        return [["EVAL", SCRIPT, "0", *(word for command in others for word in (str(len(command)), *command))]]
    is_open = first == ["MULTI"] and ["EXEC"] not in others
    return [first, *others, *[["EXEC"]] * is_open]
