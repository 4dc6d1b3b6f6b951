"""The client and the operator of ZooKeeper, with the library kazoo. The first argument names a function below."""

from __future__ import annotations

import contextlib
import os
import sys
from typing import Any

from kazoo.client import KazooClient
from kazoo.exceptions import NoNodeError

NODE, NODES = os.environ["NODE"], os.environ["NODES"].split()
PATIENCE = 2


def connect(nodes: list[str], seconds: float) -> Any:
    hosts, retry = ",".join(f"{node}:2181" for node in nodes), {"max_tries": -1, "max_delay": 0.5}
    server = KazooClient(hosts, timeout=4, connection_retry=retry)
    server.start(timeout=seconds)
    return server


def dump() -> None:
    server = connect([NODE], 10)
    for name in server.get_children("/"):
        if name.startswith("k"):
            print(name, server.get(f"/{name}")[0].decode())


def reconfigure(role: str) -> None:
    server = connect([node for node in NODES if node != NODE], 5)
    line = f"server.{NODE.removeprefix('zk-')}={NODE}:2888:3888:{role};2181"
    server.reconfig(joining=line, leaving=None, new_members=None)


def work() -> None:
    import reenact

    server = connect(NODES, 30)

    def write(key: str, value: str) -> None:
        try:
            server.set_async(f"/{key}", value.encode()).get(timeout=PATIENCE)
        except NoNodeError:
            server.create_async(f"/{key}", value.encode()).get(timeout=PATIENCE)

    def read(key: str) -> str | None:
        with contextlib.suppress(NoNodeError):
            return str(server.get_async(f"/{key}").get(timeout=PATIENCE)[0].decode())
        return None

    def remove(key: str) -> None:
        with contextlib.suppress(NoNodeError):
            server.delete_async(f"/{key}").get(timeout=PATIENCE)

    reenact.run(write=write, read=read, remove=remove)


if __name__ == "__main__":
    globals()[sys.argv[1] if sys.argv[1:] else "work"](*sys.argv[2:])
