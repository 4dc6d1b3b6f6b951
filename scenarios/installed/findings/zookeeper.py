"""A client of ZooKeeper with the library kazoo."""
import sys

from kazoo.client import KazooClient
from kazoo.exceptions import NoNodeError

import reenact

PATIENCE = 2
IS_DUMP = sys.argv[1:] == ["dump"]
server = KazooClient(f"{reenact.node()}:2181" if IS_DUMP else "zk-1:2181,zk-2:2181,zk-3:2181", timeout=4)
server.start(timeout=30)


def write(key, value):
    try:
        server.set_async(f"/{key}", value.encode()).get(timeout=PATIENCE)
    except NoNodeError:
        server.create_async(f"/{key}", value.encode()).get(timeout=PATIENCE)


def read(key):
    try:
        return server.get_async(f"/{key}").get(timeout=PATIENCE)[0].decode()
    except NoNodeError:
        return None


def remove(key):
    try:
        server.delete_async(f"/{key}").get(timeout=PATIENCE)
    except NoNodeError:
        pass


if IS_DUMP:
    for name in set(server.get_children("/")) - {"zookeeper"}:
        print(name, read(name))
else:
    reenact.run(write=write, read=read, remove=remove)
