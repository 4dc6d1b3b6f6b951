"""Admin commands for the types and commands of redis that clients of keys never use. They work in database 1.

The first argument names a function below.
"""

from __future__ import annotations

import binascii
import contextlib
import os
import socket
import sys
import time
from collections.abc import Iterator
from typing import Any

from effects import expect, take_turn
from resp import Error, answer

SEED = os.environ.get("SEED", "")
# Larger collections leave their compact encodings.
MANY = [str(number) for number in range(600)]
READS = {
    "none": "GET {}",
    "string": "GET {}",
    "list": "LRANGE {} 0 -1",
    "zset": "ZRANGE {} 0 -1 WITHSCORES",
    "hash": "HGETALL {}",
    "stream": "XRANGE {} - +",
}
# A single server has no copy to compare with. So these commands store a checksum of their keys in database 0.
KEYS = {"large_values": ["list", "set", "numbers", "zset", "hash", "copy"], "consume": ["queue"]}
link = socket.create_connection((os.environ["NODE"], 6379), timeout=3).makefile("rwb")


def call(command: str, *more: str) -> Any:
    """Sends a command whose first words have spaces between them."""
    words = [*command.split(), *more]
    link.write((f"*{len(words)}\r\n" + "".join(f"${len(word)}\r\n{word}\r\n" for word in words)).encode())
    link.flush()
    if isinstance(found := answer(link), Error):
        raise found
    return found


def has_functions() -> bool:
    return bool(call("COMMAND INFO function")[0])


def contents(key: str) -> Any:
    kind = call(f"TYPE {key}")
    found = call(READS[kind].format(key)) if kind != "set" else sorted(call(f"SMEMBERS {key}"))
    for group in call(f"XINFO GROUPS {key}") if kind == "stream" else []:
        found.append([group[1], group[7], [entry[:2] for entry in call(f"XPENDING {key} {group[1]} - + 99")]])
    return sorted(zip(found[::2], found[1::2])) if kind == "hash" else found


def checksum(*keys: str) -> str:
    return " ".join(f"{key}:{binascii.crc32(repr(contents(key)).encode())}" for key in keys)


def in_database_0(command: str, *more: str) -> Any:
    call("SELECT 0")
    found = call(command, *more)
    call("SELECT 1")
    return found


def check_keys(name: str) -> None:
    """Compares the keys of a command with their checksum, unless an attempt changes them meanwhile."""
    if stored := in_database_0(f"GET {name}"):
        found = checksum(*KEYS[name])
        if in_database_0(f"GET {name}") == stored:
            expect(f"the keys of {name} keep their values", found, stored)


@contextlib.contextmanager
def replacing_keys(name: str) -> Iterator[None]:
    # The last request of an interrupted attempt may still be on its way.
    for client in call("CLIENT LIST").splitlines():
        if f" name={name} " in client:
            call("CLIENT KILL ID", client.split()[0].partition("=")[2])
    call(f"CLIENT SETNAME {name}")
    check_keys(name)
    in_database_0(f"DEL {name}")
    call("UNLINK", *KEYS[name])
    yield
    in_database_0(f"SET {name}", checksum(*KEYS[name]))


def objects() -> None:
    """Prints a checksum of each key of the commands below, and the libraries."""
    for name in KEYS:
        check_keys(name)
    for database in (1, 2):
        call(f"SELECT {database}")
        for key in sorted(call("KEYS *")):
            print(database, checksum(key), call(f"TTL {key}") > 0)
    print("libraries:", sorted(library[1] for library in call("FUNCTION LIST")) if has_functions() else [])


@replacing_keys("large_values")
def large_values() -> None:
    call("RPUSH list", *MANY, "x" * 9000)
    call("SADD set", *(f"{SEED}-{number}" for number in MANY))
    call("SADD numbers 1 70000", SEED)
    call("ZADD zset", *(word for number in MANY for word in (f"{number}.5", number)))
    call("HSET hash", *(word for number in MANY for word in (number, SEED)))
    # The replica gets the chosen members, not this command.
    call("SPOP set 100")
    sizes = [call(command) for command in ("LLEN list", "SCARD set", "ZCARD zset", "HLEN hash")]
    expect("large collections have all their members", sizes, [601, 500, 600, 600])
    call("EVAL", "return redis.call('restore', KEYS[2], 0, redis.call('dump', KEYS[1]))", "2", "zset", "copy")
    expect("a dump restores the same value", contents("copy"), contents("zset"))
    call("WAIT 1 200")


def expire() -> None:
    """The key `unread` ends without a reader, so the server itself must tell its replica."""
    for key in ("read", "unread", "kept"):
        call(f"SET {key} {SEED} PX 60000000")
    # A clock may jump in between, so these keys have no time at which they must still exist.
    call("PEXPIRE read 100")
    call("PEXPIRE unread 100")
    call("PERSIST kept")
    expect("a key can lose its time to live", call("TTL kept"), -1)
    time.sleep(0.5)
    if call("GET read") is not None:
        sys.exit("a key has outlived its time")


def scripts() -> None:
    before = int(call("GET counter") or 0)
    adds = "redis.call('incr', KEYS[1]); return redis.call('incr', KEYS[1])"
    expect("a script runs once", call("EVALSHA", call("SCRIPT LOAD", adds), "1", "counter"), before + 2)
    if has_functions():
        code = f"#!lua name=library\nredis.register_function('add', function(KEYS) {adds} end) -- {SEED}"
        call("FUNCTION LOAD REPLACE", code)
        expect("a function runs once", call("FCALL add 1 counter"), before + 4)


@replacing_keys("consume")
def consume() -> None:
    call("XGROUP CREATE queue group 0 MKSTREAM")
    ids = [call(f"XADD queue * job {number}") for number in range(6)]
    [(_, taken)] = call("XREADGROUP GROUP group first COUNT 4 STREAMS queue >")
    expect("a group gets its entries in order", [entry[0] for entry in taken], ids[:4])
    call(f"XACK queue group {ids[0]}")
    call(f"XCLAIM queue group second 0 {ids[2]}")
    call(f"XDEL queue {ids[4]}")
    call("XTRIM queue MAXLEN 4")
    pending = [entry[:2] for entry in call("XPENDING queue group - + 9")]
    expect("entries stay pending", pending, [[ids[1], "first"], [ids[2], "second"], [ids[3], "first"]])


def swap_databases() -> None:
    """Uses the databases 2 and 3, and leaves one key in the first of them."""
    call("SELECT 3")
    call("FLUSHDB ASYNC")
    call("SELECT 1")
    call(f"SET moved {SEED}")
    call("MOVE moved 3")
    call("SWAPDB 2 3")
    expect("a moved key is gone", call("EXISTS moved"), 0)
    call("SELECT 2")
    expect("databases change places", (call("KEYS *"), call("GET moved")), (["moved"], SEED))


if sys.argv[1] != "objects":
    take_turn(sys.argv[1])
call("SELECT 1")
globals()[sys.argv[1]]()
