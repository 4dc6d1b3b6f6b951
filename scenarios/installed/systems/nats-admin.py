"""Admin commands for the parts of JetStream that clients of keys never reach.

The first argument names a function below. Each attempt has a stream of its own, so an interrupted one leaves nothing in
the way of the next. The invariant `streams` reads what it leaves.
"""

from __future__ import annotations

import binascii
import itertools
import json
import os
import sys
import time
from typing import Any

from effects import expect, take_turn
from nats import API, COPIES, NO_MESSAGE, NODE, ask, connect, until

NAME = f"T{os.environ['SEED']}"
CONFIG = {"name": NAME, "subjects": [f"{NAME}.*"], "storage": "file", "num_replicas": COPIES}
# No fault reaches this file.
RECORDS = "/tmp/streams"
link, numbers = connect(NODE), itertools.count()


def publish(subject: str, reply: str = "", data: bytes = b"", headers: str = "") -> None:
    head = f"NATS/1.0\r\n{headers}\r\n\r\n".encode() if headers else b""
    sizes = f"{len(head)} {len(head) + len(data)}" if head else len(data)
    link.write(f"{'HPUB' if head else 'PUB'} {subject} {reply} {sizes}\r\n".encode() + head + data + b"\r\n")
    link.flush()


def inbox() -> str:
    number = next(numbers)
    link.write(f"SUB inbox.{NAME}.{number} {number}\r\n".encode())
    return f"inbox.{NAME}.{number}"


def receive() -> tuple[str, bytes]:
    """The next message for any inbox: its subject for replies, and its data without headers."""
    while words := link.readline().decode().split():
        if words[0] == "PING":
            link.write(b"PONG\r\n")
        elif words[0] in ("MSG", "HMSG"):
            head, has_reply = (int(words[-2]), len(words) == 6) if words[0] == "HMSG" else (0, len(words) == 5)
            message = link.read(int(words[-1]) + 2)
            if message[:head].startswith((b"NATS/1.0 4", b"NATS/1.0 5")):
                raise OSError(message.decode().strip())
            return words[3] if has_reply else "", message[head:-2]
    raise OSError("the connection has ended")


def request(subject: str, data: bytes = b"", headers: str = "") -> Any:
    publish(subject, inbox(), data, headers)
    answer = json.loads(receive()[1] or "{}")
    if "error" in answer:
        raise OSError(answer["error"])
    return answer


def create(config: dict[str, Any]) -> None:
    until(lambda: ask(f"{API}.CREATE.{config['name']}", json.dumps(config)), 8)


def fill() -> list[str]:
    """Creates the stream with six messages, and returns them. Two subjects take turns."""
    create(CONFIG)
    sent = [f"m{number}" for number in range(1, 7)]
    for number in range(1, 7):
        record(sent[: number - 1], sent[:number])
        stored = request(f"{NAME}.{'ab'[number % 2]}", f"m{number}".encode(), f"Nats-Msg-Id: {number}")["seq"]
        expect("a stream numbers its messages in order", stored, number)
    record(sent)
    return sent


def messages(stream: str) -> list[str]:
    found = []
    for number in range(1, 7):
        try:
            message = ask(f"{API}.MSG.GET.{stream}", json.dumps({"seq": number}))["message"]
            found.append(binascii.a2b_base64(message["data"]).decode())
        except OSError as error:
            if f"'err_code': {NO_MESSAGE}" not in str(error):
                raise
    return found


def record(*states: list[str], stream: str = NAME) -> None:
    """Notes the lists of messages of which the stream must have one at rest."""
    with open(RECORDS, "a") as file:
        print(json.dumps([stream, states]), file=file)


def compare(stream: str, *states: list[str]) -> None:
    if (found := messages(stream)) not in states:
        raise OSError(f"a stream has the wrong messages: {stream} has {found} in place of {states[-1]}")


def await_messages(wanted: list[str], stream: str = NAME) -> None:
    """A new leader may answer before it has applied everything, so a wrong answer only fails the attempt."""
    record(wanted, stream=stream)
    until(lambda: compare(stream, wanted), 8)


def delete(stream: str = NAME) -> None:
    record(stream=stream)
    ask(f"{API}.DELETE.{stream}")


def streams() -> None:
    """Checks the streams and consumers that failed attempts have left."""
    with open(RECORDS, "a+") as file:
        file.seek(0)
        last = dict(map(json.loads, file))
    for name, states in last.items():
        if states and name.endswith(".C"):
            drain(name, *states)
        elif states:
            compare(name, *states)
    print("intact")


def acknowledged(consumer: str) -> int:
    return int(ask(f"$JS.API.CONSUMER.INFO.{consumer}")["ack_floor"]["stream_seq"])


def drain(consumer: str, sent: list[str]) -> None:
    """Acknowledges the remaining messages. After a fault, the consumer may deliver one again."""
    take_turn(consumer)
    for _ in range(len(sent) - acknowledged(consumer)):
        # A request that outlives its client makes release 2.9.10 repeat the wrong message; see FINDINGS.md.
        publish(f"$JS.API.CONSUMER.MSG.NEXT.{consumer}", inbox(), b'{"batch": 1, "expires": 500000000}')
        reply, data = receive()
        number = int(reply.split(".")[-4])
        expect("a consumer gets the message of its number", data.decode(), sent[number - 1])
        request(reply, b"+ACK")
    if acknowledged(consumer) != len(sent):
        sys.exit("the consumer has forgotten an acknowledgement")


def consume() -> None:
    """A durable consumer gets the messages, and remembers their acknowledgements."""
    sent = fill()
    expect("a stream knows a repeated message", request(f"{NAME}.b", b"m1", "Nats-Msg-Id: 1")["seq"], 1)
    config = {"stream_name": NAME, "config": {"durable_name": "C", "ack_policy": "explicit"}}
    until(lambda: ask(f"$JS.API.CONSUMER.DURABLE.CREATE.{NAME}.C", json.dumps(config)), 8)
    record(sent, stream=f"{NAME}.C")
    drain(f"{NAME}.C", sent)
    record(stream=f"{NAME}.C")
    ask(f"$JS.API.CONSUMER.DELETE.{NAME}.C")


def trim() -> None:
    """Removes messages by number, by subject, by a limit and by age."""
    before = fill()
    for operation, fields, after in (
        ("MSG.DELETE", {"seq": 3}, ["m1", "m2", "m4", "m5", "m6"]),
        ("PURGE", {"filter": f"{NAME}.a", "keep": 1}, ["m1", "m5", "m6"]),
        ("PURGE", {"seq": 5}, ["m5", "m6"]),
        ("UPDATE", {**CONFIG, "max_msgs": 1}, ["m6"]),
    ):
        # An interrupted purge may have removed only its first message.
        record(before, [it for it in before if it != min(set(before) - set(after))], after)
        ask(f"{API}.{operation}.{NAME}", json.dumps(fields))
        await_messages(after)
        before = after
    # A clock may jump, so the last message has no time at which it must be gone.
    record(before, [])
    ask(f"{API}.UPDATE.{NAME}", json.dumps({**CONFIG, "max_age": 10**9, "duplicate_window": 10**9}))
    time.sleep(1)
    until(lambda: compare(NAME, []), 8)


def mirror() -> None:
    sent = fill()
    for name, origin in ((f"M{NAME}", {"mirror": {"name": NAME}}), (f"S{NAME}", {"sources": [{"name": NAME}]})):
        create({**CONFIG, "name": name, "subjects": [], **origin})
        await_messages(sent, name)
        delete(name)


def restore() -> None:
    """Makes a backup of the stream, deletes the stream, and restores it."""
    sent, parts = fill(), []
    backup = ask(f"{API}.SNAPSHOT.{NAME}", json.dumps({"deliver_subject": subscribed()}))
    while (part := receive())[1]:
        parts.append(part[1])
        if part[0]:
            publish(part[0])
    delete()
    subject = ask(f"{API}.RESTORE.{NAME}", json.dumps({key: backup[key] for key in ("config", "state")}))
    for data in [*parts, b""]:
        request(subject["deliver_subject"], data)
    await_messages(sent)


def subscribed() -> str:
    """An inbox that the server knows by now."""
    subject = inbox()
    publish(subject)
    receive()
    return subject


globals()[sys.argv[1]]()
if sys.argv[1] != "streams":
    delete()
