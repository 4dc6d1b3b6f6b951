"""A client of NATS without a library: a stream that keeps the last message of each subject."""
import base64
import json
import os
import random
import socket
import sys
import time

import reenact

NODES = os.environ["NODES"].split()
API = "$JS.API.STREAM"


class Connection:
    """A connection to one server."""

    def __init__(self, node, timeout=3):
        self.socket = socket.create_connection((node, 4222), timeout=timeout)
        self.file = self.socket.makefile("rb")
        self.file.readline()
        # With a shared subject, one client would receive the acknowledgements of another.
        self.inbox = b"answer." + os.urandom(8).hex().encode()
        self.send(b'CONNECT {"verbose": false, "headers": true, "no_responders": true}\r\nSUB %s 1\r\n' % self.inbox)

    def send(self, data):
        self.socket.sendall(data)

    def ask(self, subject, data=b""):
        """Publishes a message, and returns the answer as JSON."""
        self.send(b"PUB %s %s %d\r\n%s\r\n" % (subject.encode(), self.inbox, len(data), data))
        while line := self.file.readline().split():
            if line[0] == b"PING":
                self.send(b"PONG\r\n")
            elif line[0] == b"HMSG":
                raise OSError("no server answers")
            elif line[0] == b"MSG":
                answer = json.loads(self.file.read(int(line[-1])))
                self.file.readline()
                if "error" in answer:
                    raise OSError(answer["error"])
                return answer
            elif line[0] == b"-ERR":
                raise OSError(line)
        raise OSError("the connection has ended")

    def close(self):
        self.socket.close()


def ask(subject, data=b"", node=None):
    connection = Connection(node or random.choice(NODES))
    try:
        return connection.ask(subject, data)
    finally:
        connection.close()


def until(function, seconds=40):
    """Tries again until it works."""
    end = time.monotonic() + seconds
    while True:
        try:
            return function()
        except OSError:
            if time.monotonic() > end:
                raise
            time.sleep(0.5)


def setup():
    stream = {"name": "S", "subjects": ["kv.*"], "num_replicas": 3, "storage": "file", "max_msgs_per_subject": 1,
              "retention": "limits", "discard": "old"}
    until(lambda: ask(f"{API}.CREATE.S", json.dumps(stream).encode()))


def dump(node):
    """Lets this member lead, because only the leader answers, and prints the last value of each key."""
    for _ in range(40):
        info = until(lambda: ask(f"{API}.INFO.S", b'{"subjects_filter": ">"}', node))
        if info["cluster"].get("leader") == node:
            break
        until(lambda: ask(f"{API}.LEADER.STEPDOWN.S", b"", node))
        time.sleep(2)
    else:
        sys.exit(f"{node} does not lead")
    for subject in info["state"].get("subjects") or {}:
        found = until(lambda: ask(f"{API}.MSG.GET.S", json.dumps({"last_by_subj": subject}).encode(), node))
        value = base64.b64decode(found["message"].get("data", "")).decode()
        if value:
            print(subject.removeprefix("kv."), value)


if sys.argv[1:] == ["setup"]:
    setup()
elif sys.argv[1:] == ["dump"]:
    dump(os.environ["NODE"])
else:
    reenact.run(
        write=lambda key, value: ask(f"kv.{key}", value.encode()),
        remove=lambda key: ask(f"kv.{key}"),
    )
