"""The roles and the admin commands. The first argument names a function below."""

from __future__ import annotations

import contextlib
import os
import sys
import time

from wire import Link


def role(wanted: str) -> None:
    """A single server has both roles."""
    members = os.environ["MEMBERS"].split()
    for node in members:
        with contextlib.suppress(OSError):
            if len(members) == 1 or Link(node, patience=1).info("replication")["role"] == wanted:
                return print(node)


def await_log(link: Link) -> None:
    """Waits until the server has no rewrite of its log under way, so that the log has all data."""
    while {link.info("persistence")[f"aof_rewrite_{state}"] for state in ("in_progress", "scheduled")} != {"0"}:
        time.sleep(0.05)


def rewrite() -> None:
    link = Link(os.environ["NODE"])
    await_log(link)
    link("BGREWRITEAOF")
    await_log(link)


def reload() -> None:
    """The server writes a snapshot, and loads it again."""
    Link(os.environ["NODE"])("DEBUG", "RELOAD")


def synced() -> None:
    link = Link(os.environ["NODE"])
    if link.info("replication").get("master_link_status") != "up":
        sys.exit("the replica is not connected to its primary")
    await_log(link)


def promote() -> None:
    Link(os.environ["NODE"])("REPLICAOF", "NO", "ONE")


globals()[sys.argv[1]](*sys.argv[2:])
