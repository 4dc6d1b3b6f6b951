"""The protocol of redis and valkey, and keys of all types."""

from __future__ import annotations

import os
import socket
from io import BufferedRWPair
from typing import Any

# The seconds that an answer may take.
PATIENCE = int(os.environ.get("PATIENCE", 2))
links: dict[str, BufferedRWPair] = {}

# For each type of key: the command that stores a value, and the one that returns it as its last word.
TYPES = [
    ("SET {} {}", "GET {}"),
    ("SET {} {} EX 100000", "GET {}"),
    ("HSET {} field {}", "HGET {} field"),
    ("RPUSH {} {}", "LRANGE {} 0 -1"),
    ("SADD {} {}", "SMEMBERS {}"),
    ("ZADD {} 1 {}", "ZRANGE {} 0 -1"),
    ("XADD {} * field {}", "XRANGE {} - +"),
]


class Error(Exception):
    """The server has answered with an error."""


def answer(link: BufferedRWPair) -> Any:
    line = link.readline().decode().rstrip()
    if not line:
        raise ConnectionError("the server has closed the connection")
    kind, rest = line[0], line[1:]
    if kind in "$*" and rest == "-1":
        return None
    if kind == "$":
        return link.read(int(rest) + 2)[:-2].decode()
    if kind == "*":
        return [answer(link) for _ in range(int(rest))]
    return Error(rest) if kind == "-" else int(rest) if kind == ":" else rest


def ask(node: str, *commands: str) -> Any:
    """Sends commands, each as words with spaces between them. Returns the last answer."""
    link = links.pop(node, None) or socket.create_connection((node, 6379), timeout=PATIENCE).makefile("rwb")
    for words in (command.split() for command in commands):
        link.write((f"*{len(words)}\r\n" + "".join(f"${len(word)}\r\n{word}\r\n" for word in words)).encode())
    link.flush()
    answers = [answer(link) for _ in commands]
    links[node] = link
    for found in answers:
        if isinstance(found, Error):
            raise found
    return answers[-1]


def info(node: str, command: str = "INFO") -> dict[str, str]:
    return dict(line.split(":", 1) for line in ask(node, command).splitlines() if ":" in line)


def start_background(node: str, command: str) -> None:
    """Starts a snapshot or a rewrite of the log, unless one runs already."""
    try:
        ask(node, command)
    except Error as error:
        if "already in progress" not in str(error):
            raise


def writing(key: str, value: str | None) -> list[str]:
    """The commands that replace or remove a key. They always change something, so that replicas get them."""
    stores = TYPES[int(key.rpartition("k")[2]) % len(TYPES)][0].format(key, value)
    return ["MULTI", f"DEL {key}", stores, *([] if value else [f"DEL {key}"]), "EXEC"]


def reading(key: str) -> str:
    return TYPES[int(key.rpartition("k")[2]) % len(TYPES)][1].format(key)


def last_word(found: Any) -> str | None:
    while isinstance(found, list) and found:
        found = found[-1]
    return str(found) if found else None
