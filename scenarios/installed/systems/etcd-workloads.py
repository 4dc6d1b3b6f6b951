"""Watches, leases and transactions of etcd. Their keys come after those that `dump` prints."""

from __future__ import annotations

import json
from collections.abc import Iterator
from io import BufferedRWPair
from typing import Any

from etcd import ask, chunk, decode, encode, send

import reenact
from reenact import node

TTL = 3
ENTRIES = {"key": encode("log/"), "range_end": encode("log0")}


def append(value: int) -> str:
    return str(ask(node(), "kv/put", key=encode(f"log/{value}"), value=encode(str(value)))["header"]["revision"])


def follow(after: int | None) -> Iterator[tuple[int, str]]:
    last = after or 0
    # This read also renews the token, if etcd asks for one.
    ask(node(), "kv/range", key=encode("-"), serializable=True)
    while True:
        link, *_ = send(node(), "watch", {"create_request": {**ENTRIES, "start_revision": last + 1}}, timeout=30)
        for answer in messages(link):
            for event in answer.get("events", []):
                last = int(event["kv"]["mod_revision"])
                yield last, decode(event["kv"]["value"])
            if "compact_revision" in answer:
                break
            if answer.get("canceled"):
                raise OSError(answer)
        # The history is gone, but each entry is still a key.
        found = ask(node(), "kv/range", **ENTRIES, min_mod_revision=last + 1, sort_order="ASCEND", sort_target="MOD")
        yield from ((int(entry["mod_revision"]), decode(entry["value"])) for entry in found.get("kvs", []))
        last = int(found["header"]["revision"])


def messages(link: BufferedRWPair) -> Iterator[Any]:
    rest = b""
    while data := chunk(link):
        *lines, rest = (rest + data).split(b"\n")
        yield from (json.loads(line)["result"] for line in lines)
    raise ConnectionError("the watch has ended")


def transact(steps: list[reenact.Step]) -> list[list[str]]:
    """Reads all keys at once, and writes them if none has changed since."""
    keys = {key: encode(f"list/{key}") for key, _ in steps}
    found = ask(node(), "kv/txn", success=[{"request_range": {"key": name}} for name in keys.values()])["responses"]
    before = {key: answer["response_range"].get("kvs", [{}])[0] for key, answer in zip(keys, found)}
    lists = {key: decode(entry.get("value", "")).split() for key, entry in before.items()}
    reads, puts = [], {}
    for key, value in steps:
        if value is None:
            reads.append(lists[key])
        else:
            lists[key] = [*lists[key], str(value)]
            puts[key] = {"request_put": {"key": keys[key], "value": encode(" ".join(lists[key]))}}
    same = [{"key": keys[key], "target": "MOD", "mod_revision": before[key].get("mod_revision", 0)} for key in keys]
    if puts and not ask(node(), "kv/txn", compare=same, success=list(puts.values())).get("succeeded"):
        raise reenact.Refused("a key has changed")
    return reads


def acquire(holder: int) -> int | None:
    ask(node(), "lease/grant", ID=holder, TTL=TTL)
    is_free = {"key": encode("lock"), "target": "CREATE", "create_revision": 0}
    takes = {"request_put": {"key": encode("lock"), "lease": holder}}
    answer = ask(node(), "kv/txn", compare=[is_free], success=[takes])
    return int(answer["header"]["revision"]) if answer.get("succeeded") else None


reenact.run_log(append, follow)
reenact.run_transactions(transact)
reenact.run_lease(
    acquire,
    renew=lambda holder: int(ask(node(), "lease/keepalive", ID=holder)["result"].get("TTL", 0)) > 0,
    release=lambda holder: ask(node(), "lease/revoke", ID=holder),
)
