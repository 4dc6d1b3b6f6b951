"""Admin commands for the parts of etcd that clients of keys never reach. The first argument names a function below."""

from __future__ import annotations

import json
import os
import socket
import sys
import time
from collections.abc import Iterator
from itertools import islice
from pathlib import Path
from typing import Any, BinaryIO

from effects import expect
from etcd import NODE, ask, chunk, current, decode, encode, leader_of, own, tokens

NAME = f"probe-{os.environ['SEED']}"
KEY = encode(NAME)
# A record of which only the first bytes have reached the disk.
TORN = b"\0torn".ljust(2048, b"\0")


def is_refused(reason: str, path: str, /, **fields: Any) -> bool:
    """Makes a request with the present token. An error for another reason ends the command."""
    try:
        ask(NODE, path, False, **fields)
    except OSError as error:
        if reason not in str(error):
            raise
        return True
    return False


def permissions() -> None:
    """A user may read one key, and then loses that right. Without authentication, nothing is refused."""
    is_on = os.environ["AUTH"] == "on"
    ask(NODE, "auth/user/add", name=NAME, password="first", options={"no_password": False})
    ask(NODE, "auth/user/changepw", name=NAME, password=NAME)
    ask(NODE, "auth/role/add", name=NAME)
    ask(NODE, "auth/role/grant", name=NAME, perm={"permType": "READ", "key": KEY})
    ask(NODE, "auth/user/grant", user=NAME, role=NAME)
    of_root = dict(tokens)
    of_user = {NODE: ask(NODE, "auth/authenticate", False, name=NAME, password=NAME)["token"]} if is_on else {}

    def is_denied(path: str, **fields: str) -> bool:
        tokens.update(of_user)
        result = is_refused("permission denied", path, **fields)
        tokens.update(of_root)
        return result

    expect("a reader may read its key", is_denied("kv/range", key=KEY), False)
    expect("a reader may not write", is_denied("kv/put", key=KEY), is_on)
    expect("a reader may not read other keys", is_denied("kv/range", key=KEY, range_end=encode("q")), is_on)
    ask(NODE, "auth/role/revoke", role=NAME, key=KEY)
    expect("a revoked permission is gone", is_denied("kv/range", key=KEY), is_on)
    ask(NODE, "auth/user/revoke", name=NAME, role=NAME)
    ask(NODE, "auth/role/delete", role=NAME)
    ask(NODE, "auth/user/delete", name=NAME)


def raise_alarm() -> None:
    ask(NODE, "maintenance/alarm", action="ACTIVATE", alarm="NOSPACE", memberID=current(NODE)["member_id"])
    expect("an alarm stops writes", is_refused("space exceeded", "kv/put", key=KEY), True)


def clear_alarms() -> None:
    for alarm in ask(NODE, "maintenance/alarm", action="GET").get("alarms", []):
        ask(NODE, "maintenance/alarm", action="DEACTIVATE", **alarm)
    ask(NODE, "kv/put", key=KEY)


def roll_log() -> None:
    """Fills the member's log file of 64 MB. A transaction whose comparison fails gets only into the log."""
    never = {"key": KEY, "target": "VERSION", "version": 7}
    put = {"request_put": {"key": KEY, "value": encode("x" * 1_400_000)}}
    for _ in range(60):
        if any(name.endswith(".wal") and int(name[:16], 16) > 0 for name in os.listdir("data/member/wal")):
            return
        ask(NODE, "kv/txn", compare=[never], success=[put])
    sys.exit("the member has begun no new log file")


def last_log() -> BinaryIO:
    return max(Path("data/member/wal").glob("*.wal")).open("r+b")


def records(log: BinaryIO) -> Iterator[bytes]:
    """Yields the records of a log file, and leaves its position after the last one."""
    while any(head := log.read(8)):
        # The last byte has the length of the padding.
        yield log.read(int.from_bytes(head[:7], "little") + head[-1] % 8)
    log.seek(-len(head), os.SEEK_CUR)


def tear_log() -> None:
    """Appends a torn record to the log of a stopped member, as a power loss during a write does."""
    with last_log() as log:
        if TORN not in records(log):
            log.write(len(TORN).to_bytes(8, "little") + TORN + bytes(4096))
            # The repair copies the file, which has 64 MB with its reserved space.
            log.truncate()
        os.fsync(log)


def check_repair() -> None:
    with last_log() as log:
        if TORN in records(log):
            sys.exit("the log still has its torn record")


def stream(*requests: dict[str, Any]) -> Iterator[Any]:
    """Sends several requests on the stream of one watch, and yields its answers."""
    link = socket.create_connection((NODE, 2379), timeout=2).makefile("rwb")
    body = "\n".join(map(json.dumps, requests))
    token = f"Authorization: {tokens[NODE]}\r\n" if NODE in tokens else ""
    link.write(f"POST /v3/watch HTTP/1.1\r\nHost: {NODE}\r\n{token}Content-Length: {len(body)}\r\n\r\n{body}".encode())
    link.flush()
    while link.readline().strip():
        pass
    rest = b""
    while data := chunk(link):
        *lines, rest = (rest + data).split(b"\n")
        yield from (json.loads(line)["result"] for line in lines)
    raise ConnectionError("the watch has ended")


def watch() -> None:
    """A watch gives previous values, reports its progress, and can be cancelled."""
    answers = stream({"create_request": {"key": KEY, "prev_kv": True}})
    if not next(answers).get("created"):
        sys.exit("the watch was not created")
    for value in "ab":
        revision = int(ask(NODE, "kv/put", key=KEY, value=encode(value))["header"]["revision"])
    events: list[Any] = []
    while len(events) < 2:
        events += next(answers)["events"]
    expect("a watch gives all changes in order", [decode(event["kv"]["value"]) for event in events[:2]], ["a", "b"])
    # A compaction may have removed the previous value.
    previous = events[1].get("prev_kv", {"value": encode("a")})
    expect("a watch gives the previous value", decode(previous["value"]), "a")
    # The answers to these two requests have no order, so each has a stream of its own.
    requests: list[Any] = [{"progress_request": {}}, {"cancel_request": {"watch_id": 0}}]
    progress, cancelled = (next(islice(stream({"create_request": {"key": KEY}}, it), 1, None)) for it in requests)
    expect("the progress of a watch is not behind its member", int(progress["header"]["revision"]) >= revision, True)
    expect("a watch can be cancelled", cancelled.get("canceled"), True)
    ask(NODE, "kv/deleterange", key=KEY)


def elect() -> None:
    """Leads an election and takes a lock, both with a lease. Its end must remove the lock."""
    lease = ask(NODE, "lease/grant", TTL=2)["ID"]
    leader = ask(NODE, "election/campaign", name=KEY, lease=lease, value=encode("a"))["leader"]
    ask(NODE, "election/proclaim", leader=leader, value=encode("b"))
    expect("an election has its last value", decode(ask(NODE, "election/leader", name=KEY)["kv"]["value"]), "b")
    ask(NODE, "election/resign", leader=leader)
    lock = ask(NODE, "lock/lock", name=KEY, lease=lease)["key"]
    # The leader lists the keys without a linearizable read. So it must lead throughout, and the lock must still exist.
    term, member = current(NODE)["raft_term"], leader_of(NODE)
    keys = ask(member, "lease/timetolive", ID=lease, keys=True).get("keys", [])
    after = ask(member, "kv/range", key=lock)
    expect("a lease has no keys of others", set(keys) - {lock}, set())
    if after.get("kvs") and after["header"]["raft_term"] == term:
        expect("a lease lists its lock", keys, [lock])
    for _ in range(20):
        time.sleep(0.5)
        if not ask(NODE, "kv/range", key=lock).get("kvs"):
            return
    sys.exit("the lock has outlived its lease")


def locks() -> None:
    """A fault may prolong the lease of `elect`. At rest, the keys of all its attempts must be gone."""
    entries = ask(NODE, "kv/range", key=encode("probe-"), range_end=encode("probe.")).get("kvs", [])
    if any("/" in decode(entry["key"]) for entry in entries):
        sys.exit("a lock has outlived its lease")
    print("none")


def update_member() -> None:
    """Gives a member the address that it has. That is a change of the membership all the same."""
    [member] = own(ask(NODE, "cluster/member/list")["members"])
    members = ask(NODE, "cluster/member/update", ID=member["ID"], peerURLs=member["peerURLs"])["members"]
    expect("an update keeps the member", [known["ID"] for known in own(members)], [member["ID"]])


if sys.argv[1] != "tear_log":
    current(NODE)
globals()[sys.argv[1]]()
