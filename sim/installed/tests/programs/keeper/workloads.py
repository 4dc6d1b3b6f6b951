"""The workloads of `keeper`, written as the manual shows them."""

import socket
import time
from collections.abc import Iterator

import reenact


def ask(*words: object) -> str:
    with socket.create_connection((reenact.node(), 7000), timeout=2) as server:
        server.sendall(" ".join(map(str, words)).encode() + b"\n")
        answer = server.makefile().read()
    if not answer.endswith("\nok\n"):
        raise (reenact.Refused if answer == "refused" else OSError)(answer)
    return answer.removesuffix("\nok\n")


def transact(steps: list[reenact.Step]) -> list[list[str]]:
    lines = ask("transact", *(f"read:{key}" if value is None else f"append:{key}:{value}" for key, value in steps))
    reads = [step for step in steps if step.value is None]
    return [line.split(",") for line, _ in zip(lines.split("\n"), reads)]


def follow(position: object) -> Iterator[tuple[str, str]]:
    while True:
        for line in ask("follow", position or "").splitlines():
            position, value = line.split()
            yield position, value
        time.sleep(0.05)


def take() -> tuple[str, str] | None:
    value, _, receipt = ask("take").partition(" ")
    return (value, receipt) if value else None


def balances() -> dict[str, str]:
    return dict(line.split() for line in ask("balances").splitlines())


def acquire(holder: int) -> int | None:
    token = ask("acquire", holder)
    return None if token == "no" else int(token)


reenact.run_transactions(transact)
reenact.run_log(lambda value: ask("append", value), follow)
reenact.run_queue(lambda value: ask("put", value), take, lambda receipt: ask("acknowledge", receipt))
reenact.run_set(lambda value: ask("add", value), lambda: ask("elements").split())
reenact.run_counter(lambda amount: ask("increase", amount), lambda: ask("sum"))
reenact.run_bank(lambda *order: ask("transfer", *order), balances)
reenact.run_lease(acquire, lambda holder: ask("renew", holder) == "yes", lambda holder: ask("release", holder))
