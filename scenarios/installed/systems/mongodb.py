"""The client and the operator of a MongoDB replica set. The first argument names a function below."""

from __future__ import annotations

import os
import sys
from typing import Any

from pymongo import MongoClient

import reenact

NODE, NODES = os.environ["NODE"], os.environ["NODES"].split()


def cluster() -> Any:
    options = "replicaSet=rs&w=majority&readConcernLevel=linearizable&timeoutMS=3000&heartbeatFrequencyMS=1000"
    return MongoClient(f"mongodb://{','.join(NODES)}/?{options}")


def member() -> Any:
    return MongoClient(NODE, directConnection=True, timeoutMS=15000)


def setup() -> None:
    members = [{"_id": number, "host": f"{node}:27017"} for number, node in enumerate(NODES)]
    settings = {"electionTimeoutMillis": 2000, "heartbeatIntervalMillis": 500}
    member().admin.command("replSetInitiate", {"_id": "rs", "members": members, "settings": settings})
    for name in ["kv", "lists"]:
        MongoClient(NODES, replicaSet="rs", w=len(NODES)).test.create_collection(name)


def dump() -> None:
    for document in member().test.kv.find():
        print(document["_id"], document["value"])


def primary() -> None:
    print(cluster().admin.command("hello")["primary"].partition(":")[0])


def step_down() -> None:
    if member().admin.command("hello")["isWritablePrimary"]:
        member().admin.command("replSetStepDown", 5, secondaryCatchUpPeriodSecs=3)


def caught_up() -> None:
    state = member().admin.command("hello")
    sys.exit(None if state["isWritablePrimary"] or state["secondary"] else "it still copies the data")


def reconfigure(has_node: bool) -> None:
    admin, host = cluster().admin, f"{NODE}:27017"
    config = admin.command("replSetGetConfig")["config"]
    others = [known for known in config["members"] if known["host"] != host]
    members = others + [{"_id": NODES.index(NODE), "host": host}] * has_node
    if len(members) != len(config["members"]):
        admin.command("replSetReconfig", {**config, "members": members, "version": config["version"] + 1})


def leave() -> None:
    step_down()
    reconfigure(has_node=False)


def join() -> None:
    reconfigure(has_node=True)


def work() -> None:
    kv = cluster().test.kv
    reenact.run(
        write=lambda key, value: kv.replace_one({"_id": key}, {"value": value}, upsert=True),
        read=lambda key: (kv.find_one({"_id": key}) or {}).get("value"),
        remove=lambda key: kv.delete_one({"_id": key}),
    )


globals()[sys.argv[1] if sys.argv[1:] else "work"]()
