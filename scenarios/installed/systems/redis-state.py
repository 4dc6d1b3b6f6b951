"""Prints all data of `$NODE`, as lines `KIND NAME VALUE`. A line that expires ends with `until=SECONDS`."""

from __future__ import annotations

import binascii
import os
import sys
import time
from collections.abc import Iterator
from typing import Any

from wire import Error, Link, escaped, pairs

# The kind of a line, the end of its name, its value, and the time in milliseconds at which it may vanish.
Part = tuple[str, str, Any, float]

NEVER = float("inf")
READS: dict[str, list[object]] = {
    "string": ["GET"],
    "list": ["LRANGE", 0, -1],
    "set": ["SMEMBERS"],
    "zset": ["ZRANGE", 0, -1, "WITHSCORES"],
    "hash": ["HGETALL"],
    "array": ["ARSCAN", 0, 2**64 - 2],
}
# A longer value is printed as its beginning and a checksum.
VALUE_MAX = 200


def request(kind: str, key: str) -> list[object]:
    """The server can hash a value of any other type, such as those of modules."""
    if kind == "stream":
        return ["XINFO", "STREAM", key, "FULL", "COUNT", 0]
    return [READS[kind][0], key, *READS[kind][1:]] if kind in READS else ["DEBUG", "DIGEST-VALUE", key]


def text(value: Any) -> str:
    if isinstance(value, list):
        return "[" + " ".join(map(text, value)) + "]"
    word = str(value)
    return word if word.isascii() and word.isalnum() else escaped(word)


def short(value: Any) -> str:
    whole = text(value)
    return whole if len(whole) <= VALUE_MAX else f"{whole[:VALUE_MAX]}...{binascii.crc32(whole.encode()):08x}"


def of_stream(kind: str, name: str, fields: dict[str, Any]) -> Iterator[Part]:
    """The parts of a stream, of one of its groups, or of a consumer."""
    for field, value in fields.items():
        if field in ("groups", "consumers"):
            for child in map(pairs, value):
                own = f"{name}/{short(child.pop('name'))}"
                yield f"stream-{field[:-1]}", own, "exists", NEVER
                yield from of_stream(f"stream-{field[:-1]}", own, child)
        elif field == "pending":
            for entry, *owner, delivered, count in value:
                yield f"{kind}-pending", f"{name}/{entry}", owner, NEVER
                yield f"{kind}-deliveries", f"{name}/{entry}", [count, delivered], NEVER
        else:
            yield f"{kind}-{field}", name, value, NEVER


def of_hash(link: Link, key: str, fields: dict[str, str]) -> Iterator[Part]:
    [ends] = link.many([["HPEXPIRETIME", key, "FIELDS", len(fields), *fields]])
    for (field, value), end in zip(fields.items(), [-1] * len(fields) if isinstance(ends, Error) else ends):
        if end != -2:
            yield "hash-field", f"/{short(field)}", value, NEVER if end == -1 else end
        if end >= 0:
            yield "hash-field-expiry", f"/{short(field)}", end, end


def parts(link: Link, key: str, kind: str, value: Any) -> list[Part]:
    if kind == "stream":
        return list(of_stream("stream", "", pairs(value)))
    if kind == "hash":
        return list(of_hash(link, key, pairs(value)))
    if kind == "set":
        value = sorted(value)
    # The two encodings of a sorted set print this score differently.
    if kind == "zset":
        value = ["0" if word == "-0" else word for word in value]
    return [(kind, "", value, NEVER), *([("array-next", "", link("ARNEXT", key), NEVER)] if kind == "array" else [])]


def lines(link: Link, database: str) -> Iterator[str]:
    link("SELECT", database)
    keys = link("KEYS", "*")
    # Before release 7, the server tells only how long a key has left, so its end is not compared.
    heads = link.many([words for key in keys for words in (["TYPE", key], ["PEXPIRETIME", key])])
    is_exact, ends = not (keys and isinstance(heads[1], Error)), heads[1::2]
    if not is_exact:
        ends = [left if left < 0 else time.time() * 1000 + left for left in link.many([["PTTL", key] for key in keys])]
    found = [(key, kind, end) for key, kind, end in zip(keys, heads[::2], ends) if kind != "none" and end != -2]
    for (key, kind, end), value in zip(found, link.many([request(kind, key) for key, kind, _ in found])):
        # The key may have expired just now. The next reading then works.
        if isinstance(value, Error):
            sys.exit(f"cannot read a key of the type {kind}: {value}")
        own = parts(link, key, kind, value) if value is not None and value != [] else []
        if own and end >= 0:
            own.append(("expiry", "", end if is_exact else "set", max(until for *_, until in own)))
        for line_kind, name, part, until in own:
            deadline = min(until, NEVER if end == -1 else end)
            line = f"{line_kind} {database}:{short(key)}{name} {short(part)}"
            yield line if deadline == NEVER else f"{line} until={deadline / 1000:.3f}"


def main() -> None:
    link = Link(os.environ["NODE"])
    facts = link.info()
    if facts.get("master_link_status") == "down":
        sys.exit("the replica is not connected to its primary")
    [libraries] = link.many([["FUNCTION", "LIST", "WITHCODE"]])
    for library in map(pairs, [] if isinstance(libraries, Error) else libraries):
        print("library", short(library["library_name"]), short(library["library_code"]))
    databases = [name[2:] for name in facts if name.startswith("db") and name[2:].isdigit()]
    sys.stdout.write("".join([f"{line}\n" for database in databases for line in lines(link, database)]))


main()
