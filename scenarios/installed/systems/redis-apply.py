"""Sends the operations of its standard input to `$NODE`. wire.py describes their notation.

The server may refuse any command, but it must answer each one exactly once.
"""

from __future__ import annotations

import os
import sys
import time

from wire import Error, Link, requests

# The server syncs its log once for all operations of a pipeline.
PIPELINE = 20
# These errors are about the server, and not about the command.
UNAVAILABLE = ("LOADING", "READONLY", "MISCONF", "MASTERDOWN")
END = "the end of an operation"
OBJECTION = 99


def send(link: Link, operations: list[str]) -> None:
    sent = [requests(operation) for operation in operations]
    link.send([request for own in sent for request in (*own, ["ECHO", END])])
    for operation, own in zip(operations, sent):
        answers = list(iter(link.answer, END))
        if len(answers) != len(own):
            print(f'a command does not have exactly one answer: "{operation[:80].replace(chr(34), "")}"')
            sys.exit(OBJECTION)
        for answer in answers:
            if isinstance(answer, Error) and answer.startswith(UNAVAILABLE):
                sys.exit(answer)


def main() -> None:
    link = Link(os.environ["NODE"])
    waiting: list[str] = []
    for operation in filter(None, map(str.strip, sys.stdin)):
        is_pause = operation.startswith("SLEEP ")
        waiting += [] if is_pause else [operation]
        if is_pause or len(waiting) == PIPELINE:
            send(link, waiting)
            waiting.clear()
        if is_pause:
            time.sleep(float(operation.split()[1]))
    send(link, waiting)


main()
