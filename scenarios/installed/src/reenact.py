"""Clients in Python. Reenact draws the operations, and `run` calls your functions. See docs/clusters.md."""

from __future__ import annotations

import json
import os
import time
import traceback
from collections.abc import Callable, Iterator
from typing import Any


class Refused(Exception):
    """The system has refused an operation, which will never take effect."""


def run(
    write: Callable[[str, str], object] | None = None,
    read: Callable[[str], object] | None = None,
    remove: Callable[[str], object] | None = None,
) -> None:
    """Calls these functions until the run is over: before, during and after the faults.

    write(key, value) and remove(key) return when the system has confirmed the change, and read(key)
    returns the value, or None. Any other exception than Refused means that the outcome is unknown.
    """
    if _PATH is None:
        raise SystemExit("reenact.run works only in the program that `command` of [client] starts")
    functions: dict[str, Any] = {"write": write, "read": read, "remove": remove}
    _say(reenact="can", kinds=[kind for kind, function in functions.items() if function])
    for order in _orders(_PATH):
        until = order["until"] or float("inf")
        time.sleep(max(0, min(order["pause"], until - time.time())))
        for request in order["requests"]:
            if time.time() >= until:
                break
            if not _operate(functions[request["kind"]], **request) and not order["until"]:
                break
        _say(reenact="done")


def node() -> str:
    """The machine that the current operation should ask. At the end, each machine gets its turn."""
    return os.environ["NODE"]


def _orders(path: str) -> Iterator[dict[str, Any]]:
    with open(path, "rb") as file:
        while True:
            line = file.readline()
            if line == b"null\n":
                return
            if line:
                yield json.loads(line)
            else:
                time.sleep(0.02)


def _operate(function: Callable[..., object], kind: str, key: str, value: object, node: str) -> bool:
    name = "read" if kind == "read" else "write"
    os.environ["NODE"] = node
    _say(type="invoke", f=name, key=key, value=value)
    try:
        result = function(key, value) if kind == "write" else function(key)
    except Exception as error:
        has_no_effect = kind == "read" or isinstance(error, Refused)
        _say(type="fail" if has_no_effect else "info", f=name, key=key, value=value, error=_describe(error))
        return False
    _say(type="ok", f=name, key=key, value=result if kind == "read" else value)
    return True


def _describe(error: Exception) -> str:
    """The exception, with the last line of the user's files that it has passed."""
    places = [(frame.f_code.co_filename, line) for frame, line in traceback.walk_tb(error.__traceback__)]
    own = [f" ({name}:{line})" for name, line in places if name.startswith("/here/") and "site-packages" not in name]
    return f"{type(error).__name__}: {error}{own[-1] if own else ''}"


def _text(value: object) -> str:
    if isinstance(value, (bytes, bytearray, memoryview)):
        return bytes(value).decode(errors="backslashreplace")
    return str(value)


def _say(**fields: object) -> None:
    # The first line break ends a line that the user's code has begun.
    os.write(_OUTPUT, f"\n{json.dumps(fields, default=_text)}\n".encode())


_PATH = os.environ.get("REENACT_ORDERS")
_OUTPUT = os.dup(1)
if _PATH is not None:
    _say(reenact="imported")
