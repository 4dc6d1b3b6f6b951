"""Admin commands that check the effects of expiry, scripts and databases. They work in database 1.

The first argument names a function below. `reenact init redis-commands` tests the commands of all types of keys.
"""

from __future__ import annotations

import os
import socket
import sys
import time
from typing import Any

from effects import expect, take_turn
from resp import Error, answer

SEED = os.environ.get("SEED", "")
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


take_turn(sys.argv[1])
call("SELECT 1")
globals()[sys.argv[1]]()
