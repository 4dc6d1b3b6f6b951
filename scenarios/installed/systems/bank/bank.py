"""A bank with a file for each account. Its bug: a transfer changes one file after the other."""

import os
import socket
from pathlib import Path

from antithesis.assertions import always, sometimes
from antithesis.lifecycle import setup_complete

ACCOUNTS, FIRST_BALANCE = 3, 100


def balance(account: int) -> int:
    path = Path(str(account))
    return int(path.read_text()) if path.exists() else FIRST_BALANCE


def add(account: int, amount: int) -> None:
    with open("new", "w") as file:
        file.write(str(balance(account) + amount))
        file.flush()
        os.fsync(file.fileno())
    os.rename("new", str(account))
    folder = os.open(".", os.O_RDONLY)
    os.fsync(folder)
    os.close(folder)


server = socket.socket(type=socket.SOCK_DGRAM)
server.bind(("", 7000))
setup_complete({})
while True:
    balances = [balance(account) for account in range(ACCOUNTS)]
    always(sum(balances) == ACCOUNTS * FIRST_BALANCE, "the bank keeps its money", {"balances": balances})
    sometimes(min(balances) < -1000, "an account is deep in debt", {})
    source, target, amount = map(int, server.recv(100).split())
    add(source, -amount)
    add(target, amount)
