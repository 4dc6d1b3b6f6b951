"""Tells Reenact how to write and read a key. A function that raises an exception may or may not have had an effect."""

from __future__ import annotations

import socket

import reenact


def call(request: str) -> str:
    with socket.create_connection(("db", 8000), timeout=2) as connection:
        connection.sendall(f"{request}\n".encode())
        line = connection.makefile().readline()
    if not line.endswith("\n"):
        raise ConnectionError("the server has not answered")
    return line.strip()


def write(key: str, value: str) -> None:
    """Returns only when the system has acknowledged the write."""
    call(f"{key} {value}")


def read(key: str) -> str | None:
    """Returns None if the key does not exist."""
    return call(key) or None


reenact.run(write=write, read=read)
