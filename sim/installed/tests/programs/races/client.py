"""The client of the stores, without a process for each operation."""

import socket

import reenact


def ask(*words):
    with socket.create_connection(("db", 7000), timeout=2) as link:
        link.sendall(" ".join(words).encode() + b"\n")
        answer = link.recv(256)
    if not answer:
        raise ConnectionError
    return answer.decode().strip() or None


reenact.run(write=ask, read=ask)
