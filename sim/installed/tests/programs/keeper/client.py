"""A client of `keeper`, written as the manual shows it."""

import socket

import reenact


def ask(*words):
    with socket.create_connection((reenact.node(), 7000), timeout=2) as server:
        server.sendall("\t".join(words).encode() + b"\n")
        answer = server.makefile().read()
    if not answer.endswith("\nok\n"):
        raise OSError(answer)
    return answer.removesuffix("\nok\n") or None


reenact.run(
    write=lambda key, value: ask("set", key, value),
    read=lambda key: ask("get", key),
    remove=lambda key: ask("del", key),
)
