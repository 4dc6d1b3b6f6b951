"""Admin commands for the types and commands of redis that clients of keys never use. They work in database 1.

The first argument names a function below.
"""

from __future__ import annotations

import binascii
import os
import socket
import sys
import time
from typing import Any

from effects import expect, take_turn
from resp import Error, answer

SEED = os.environ.get("SEED", "")
# Larger collections leave their compact encodings.
MANY = [str(number) for number in range(600)]
READS = {
    "string": "GET {}",
    "list": "LRANGE {} 0 -1",
    "zset": "ZRANGE {} 0 -1 WITHSCORES",
    "hash": "HGETALL {}",
    "stream": "XRANGE {} - +",
}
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
    return sorted(zip(found[::2], found[1::2])) if kind == "hash" else found


def objects() -> None:
    """Prints a checksum of each key of the commands below, the groups of streams, and the libraries."""
    for database in (1, 2):
        call(f"SELECT {database}")
        for key in sorted(call("KEYS *")):
            print(database, key, binascii.crc32(repr(contents(key)).encode()), call(f"TTL {key}") > 0)
            for group in call(f"XINFO GROUPS {key}") if call(f"TYPE {key}") == "stream" else []:
                print(group[1], group[7], [entry[:2] for entry in call(f"XPENDING {key} {group[1]} - + 99")])
    print(sorted(library[1] for library in call("FUNCTION LIST")) if has_functions() else "")


def large_values() -> None:
    call("UNLINK list set numbers zset hash copy")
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


def consume() -> None:
    call("DEL queue")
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
