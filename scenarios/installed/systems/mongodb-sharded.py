"""The client and the operator of sharded MongoDB. The first argument names a function below."""

from __future__ import annotations

import os
import random
import sys
from typing import Any

from pymongo import MongoClient

import reenact

SHARDS = ["shard-1", "shard-2"]
chance = random.Random(os.environ["SEED"])


def router(seconds: int = 25) -> Any:
    return MongoClient(os.environ["URI"], w="majority", readConcernLevel="majority", timeoutMS=1000 * seconds)


def setup() -> None:
    for node in ["config", *SHARDS]:
        config = {"_id": node, "configsvr": node == "config", "members": [{"_id": 0, "host": f"{node}:27017"}]}
        MongoClient(node, directConnection=True).admin.command("replSetInitiate", config)
    admin = router(120).admin
    for node in SHARDS:
        admin.command("addShard", f"{node}/{node}:27017")
    admin.command("balancerStop")
    admin.command("enableSharding", "test", primaryShard=SHARDS[0])
    for table, middle in [("test.kv", "k3"), ("test.lists", 20)]:
        admin.command("shardCollection", table, key={"_id": 1})
        admin.command("moveRange", table, min={"_id": middle}, toShard=SHARDS[1])


def dump() -> None:
    for document in router().test.kv.find():
        print(document["_id"], document["value"])


def place() -> tuple[str, dict[str, object]]:
    """A table, and a key that clients use."""
    number = chance.randrange(80)
    return ("test.kv", {"_id": f"k{number}"}) if chance.random() < 0.5 else ("test.lists", {"_id": number})


def split() -> None:
    (table, key), client = place(), router()
    if not client.config.chunks.find_one({"min": key}):
        client.admin.command("split", table, middle=key)


def merge() -> None:
    router().admin.command("mergeAllChunksOnShard", place()[0], shard=chance.choice(SHARDS))


def move() -> None:
    table, key = place()
    router().admin.command("moveChunk", table, find=key, to=chance.choice(SHARDS))


def work() -> None:
    kv = router(3).test.kv
    reenact.run(
        write=lambda key, value: kv.replace_one({"_id": key}, {"value": value}, upsert=True),
        read=lambda key: (kv.find_one({"_id": key}) or {}).get("value"),
        remove=lambda key: kv.delete_one({"_id": key}),
    )


globals()[sys.argv[1] if sys.argv[1:] else "work"]()
