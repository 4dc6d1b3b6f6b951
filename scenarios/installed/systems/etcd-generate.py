"""Prints random requests to etcd for `$SEED`, each as the path of its JSON interface and its fields."""

from __future__ import annotations

import json
import os
from random import Random
from typing import Any

random = Random(int(os.environ["SEED"]))
# With few names, requests meet.
KEYS, LEASES, USERS, ROLES = ["a", "b", "c", "a/1", "a/2"], [1, 2, 3], ["u", "v"], ["r", "s", "t"]
REQUESTS = 120


def some(**fields: Any) -> dict[str, Any]:
    """Each of these optional fields is in a quarter of the requests."""
    return {name: value for name, value in fields.items() if random.random() < 0.25}


def keys() -> dict[str, Any]:
    return {"key": random.choice(KEYS), **some(range_end=random.choice([*KEYS, "\0"]))}


def put() -> dict[str, Any]:
    rare: list[dict[str, Any]] = [{"value": "x" * 5000}, {"ignore_value": True}]
    value = random.choice([*[{"value": f"v{random.randrange(99)}"}] * 6, *rare])
    lease: dict[str, Any] = random.choice([{}, {}, {"lease": random.choice(LEASES)}, {"ignore_lease": True}])
    return {"key": random.choice(KEYS), **value, **lease}


def transaction(depth: int = 0) -> dict[str, Any]:
    def branch() -> list[dict[str, Any]]:
        kinds = [("request_put", put), ("request_put", put), ("request_delete_range", keys), ("request_range", keys)]
        kinds += [("request_txn", lambda: transaction(depth + 1))] * (depth < 2)
        return [{name: draw()} for name, draw in random.choices(kinds, k=random.randrange(4))]

    test = {
        **keys(),
        "target": "VERSION",
        "result": random.choice(["EQUAL", "GREATER"]),
        "version": random.randrange(3),
    }
    return {"compare": [test], "success": branch(), "failure": branch()}


def permission() -> dict[str, Any]:
    return {"permType": random.choice(["READ", "WRITE", "READWRITE"]), **keys()}


# The weight of each request, and its fields.
TABLE = {
    "kv/put": (12, put),
    "kv/deleterange": (2, keys),
    "kv/txn": (6, transaction),
    "kv/compaction": (1, lambda: {"revision": random.randrange(1, 60), **some(physical=True)}),
    "lease/grant": (4, lambda: {"ID": random.choice(LEASES), "TTL": random.choice([2, 10, 1000, 10**9])}),
    "lease/revoke": (1, lambda: {"ID": random.choice(LEASES)}),
    "auth/user/add": (2, lambda: {"name": random.choice(USERS), "password": "p", "options": some(no_password=True)}),
    "auth/user/changepw": (1, lambda: {"name": random.choice(USERS), "password": "q"}),
    "auth/user/delete": (0.5, lambda: {"name": random.choice(USERS)}),
    "auth/user/grant": (3, lambda: {"user": random.choice(USERS), "role": random.choice(ROLES)}),
    "auth/user/revoke": (1, lambda: {"name": random.choice(USERS), "role": random.choice(ROLES)}),
    "auth/role/add": (3, lambda: {"name": random.choice(ROLES)}),
    "auth/role/delete": (1, lambda: {"role": random.choice(ROLES)}),
    "auth/role/grant": (4, lambda: {"name": random.choice(ROLES), "perm": permission()}),
    "auth/role/revoke": (1, lambda: {"role": random.choice(ROLES), **keys()}),
}

# Each plan leaves some requests out, so that the others meet more often.
paths = [path for path in TABLE if random.random() < 0.75] or list(TABLE)
for path in random.choices(paths, [TABLE[path][0] for path in paths], k=random.randrange(20, REQUESTS)):
    print(path, json.dumps(TABLE[path][1]()))
