"""Stands for your server: it keeps each key in a file. Remove a call of `sync`, and Reenact finds the lost write."""

import contextlib
import os
import socket
import sys
from pathlib import Path


def sync(path: str) -> None:
    descriptor = os.open(path, os.O_RDONLY)
    os.fsync(descriptor)
    os.close(descriptor)


def answer(key: str, value: str = "") -> str:
    """Stores the value if the request has one, and returns the present one."""
    if value:
        Path("new").write_text(value)
        sync("new")
        os.rename("new", key)
        sync(".")
    return Path(key).read_text() if os.path.exists(key) else ""


def serve() -> None:
    # A kill may have come between a rename and its sync.
    sync(".")
    server = socket.create_server(("", 8000))
    while True:
        connection, _ = server.accept()
        connection.settimeout(1)
        with contextlib.suppress(OSError), connection:
            request = connection.makefile().readline()
            # A broken connection can end within a line.
            if request.endswith("\n"):
                connection.sendall(f"{answer(*request.split())}\n".encode())


try:
    serve()
except OSError as error:
    # Reenact lets single calls fail. A server may then exit, if it names the error.
    sys.exit(f"cannot go on: {error}")
