"""The client and the operator of NATS, without a library. The first argument names a function below.

The stream keeps the last message of each subject. An empty message removes a key.
"""

from __future__ import annotations

import binascii
import itertools
import json
import os
import socket
import sys
import time
from collections.abc import Callable
from io import BufferedRWPair
from typing import Any

NODE, COPIES, API = os.environ["NODE"], len(os.environ["NODES"].split()), "$JS.API.STREAM"
STREAM = {"name": "S", "subjects": ["kv.*", "log.*"], "storage": "file", "max_msgs_per_subject": 1}
NO_MESSAGE = 10037
links: dict[str, BufferedRWPair] = {}
numbers = itertools.count()


def connect(node: str) -> BufferedRWPair:
    link = socket.create_connection((node, 4222), timeout=2).makefile("rwb")
    link.write(b'CONNECT {"verbose": false, "headers": true, "no_responders": true}\r\n')
    return link


def ask(subject: str, data: str = "", node: str = NODE, header: str = "") -> Any:
    """Publishes a message, and returns the answer. Each answer has a subject of its own, so a late one gets lost."""
    link, number = links.pop(node, None) or connect(node), next(numbers)
    inbox = f"answer.{socket.gethostname()}.{os.getpid()}.{number}"
    head = f"NATS/1.0\r\n{header}\r\n\r\n" if header else ""
    command = f"HPUB {subject} {inbox} {len(head)}" if head else f"PUB {subject} {inbox}"
    link.write(f"SUB {inbox} {number}\r\nUNSUB {number} 1\r\n{command} {len(head + data)}\r\n{head}{data}\r\n".encode())
    link.flush()
    while line := link.readline().split():
        if line[0] == b"PING":
            link.write(b"PONG\r\n")
        elif line[0] in (b"HMSG", b"-ERR"):
            raise OSError("no server answers" if line[0] == b"HMSG" else line)
        elif line[0] == b"MSG":
            answer = json.loads(link.read(int(line[-1]) + 2))
            links[node] = link
            if "error" in answer:
                raise OSError(answer["error"])
            return answer
    raise OSError("the connection has ended")


def store(subject: str, data: str, node: str) -> int:
    """Returns the sequence number of a new message. Without an id, the cluster may store it twice."""
    return int(ask(subject, data, node, f"Nats-Msg-Id: {os.urandom(12).hex()}")["seq"])


def until(function: Callable[[], Any], seconds: float = 40) -> Any:
    """Tries again until it works."""
    end = time.monotonic() + seconds
    while True:
        try:
            return function()
        except OSError:
            if time.monotonic() > end:
                raise
            time.sleep(0.5)


def setup() -> None:
    until(lambda: ask(f"{API}.CREATE.S", json.dumps({**STREAM, "num_replicas": COPIES})))


def dump() -> None:
    """Lets this member lead, because only the leader answers, and prints the last value of each key."""
    for attempt in range(1, 41):
        info = until(lambda: ask(f"{API}.INFO.S", '{"subjects_filter": "kv.*"}'))
        if COPIES == 1 or info["cluster"].get("leader") == NODE:
            break
        if attempt % 5 == 0:
            time.sleep(11)  # A member that catches up asks every 10 seconds, and needs a leader at that time.
        until(step_down)
        time.sleep(1)
    else:
        sys.exit(f"{NODE} does not lead")
    for subject in info["state"].get("subjects") or {}:
        print(subject.removeprefix("kv."), last_value(subject, NODE))


def last_value(subject: str, node: str) -> str:
    found = ask(f"{API}.MSG.GET.S", json.dumps({"last_by_subj": subject}), node)
    return binascii.a2b_base64(found["message"].get("data", "")).decode()


def leader() -> None:
    print(NODE if COPIES == 1 else ask(f"{API}.INFO.S")["cluster"].get("leader", ""))


def step_down() -> None:
    ask(f"{API}.LEADER.STEPDOWN.S")


def current(copies: int = 3) -> None:
    replicas = ask(f"{API}.INFO.S")["cluster"].get("replicas", [])
    if len(replicas) != copies - 1 or not all(replica.get("current") for replica in replicas):
        sys.exit("a copy of the stream is not up to date")


def scale(copies: str) -> None:
    if ask(f"{API}.INFO.S")["config"]["num_replicas"] != int(copies):
        ask(f"{API}.UPDATE.S", json.dumps({**STREAM, "num_replicas": int(copies)}))
    current(int(copies))


def work(*options: str) -> None:
    """Writes and removes keys. With the option `reads`, it also reads them."""
    import reenact

    def read(key: str) -> str | None:
        try:
            return last_value(f"kv.{key}", reenact.node()) or None
        except OSError as error:
            if f"'err_code': {NO_MESSAGE}" in str(error):
                return None
            raise

    reenact.run(
        write=lambda key, value: store(f"kv.{key}", value, reenact.node()),
        read=read if "reads" in options else None,
        remove=lambda key: store(f"kv.{key}", "", reenact.node()),
    )


if __name__ == "__main__":
    globals()[sys.argv[1] if sys.argv[1:] else "work"](*sys.argv[2:])
