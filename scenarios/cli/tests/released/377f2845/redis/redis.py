"""The client and the operator of redis with a replica. The first argument names a function below."""

from __future__ import annotations

import contextlib
import os
import sys
import time

from resp import Error, ask, info, last_word, reading, start_background, writing

NODE, NODES = os.environ["NODE"], os.environ["NODES"].split()


def dump() -> None:
    for key in ask(NODE, "KEYS k*"):
        print(key, last_word(ask(NODE, reading(key))) or "")


def role(wanted: str) -> None:
    """A single server has both roles, because each role needs a machine."""
    for node in os.environ["MEMBERS"].split():
        with contextlib.suppress(OSError, Error):
            if ask(node, "ROLE")[0] == wanted or len(NODES) == 1:
                return print(node)


def is_busy(node: str) -> bool:
    state = info(node)
    return "1" in (state["aof_rewrite_in_progress"], state["aof_rewrite_scheduled"], state["rdb_bgsave_in_progress"])


def background(*words: str) -> None:
    start_background(NODE, " ".join(words))
    while is_busy(NODE):
        time.sleep(0.01)


def drop() -> None:
    ask(NODE, "CLIENT KILL TYPE replica", "CLIENT KILL TYPE master")


def synced() -> None:
    """The replica has its data in its log."""
    if info(NODE).get("master_link_status") != "up" or is_busy(NODE):
        sys.exit("the replica is still loading the data of the primary")


def promote() -> None:
    ask(NODE, "REPLICAOF NO ONE")


def convert() -> None:
    """Turns the snapshot in this folder into a log, with a server that only this machine can reach."""
    server = os.spawnlp(os.P_NOWAIT, "redis-server", "redis-server", "--bind", "127.0.0.1", "--save", "")
    time.sleep(0.5)
    try:
        ask("localhost", "CONFIG SET appendonly yes")
        while is_busy("localhost"):
            time.sleep(0.05)
    finally:
        os.kill(server, 15)
        os.waitpid(server, 0)


def work() -> None:
    import reenact

    def write(key: str, value: str | None = None) -> None:
        try:
            ask(NODES[0], *writing(key, value))
        except (Error, OSError) as error:
            NODES.append(NODES.pop(0))
            if isinstance(error, (Error, ConnectionRefusedError)):
                raise reenact.Refused(error) from error
            raise

    reenact.run(write=write, remove=write, read=lambda key: last_word(ask(reenact.node(), reading(key))))


globals()[sys.argv[1] if sys.argv[1:] else "work"](*sys.argv[2:])
