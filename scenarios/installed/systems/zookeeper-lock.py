"""A lock of ZooKeeper: an ephemeral node that ends with the session of its holder."""

from __future__ import annotations

from typing import Any

from kazoo.exceptions import NodeExistsError, NoNodeError
from zookeeper import NODES, connect

import reenact

# Each holder has a node of its own beside the lock.
LOCK, PATIENCE = "/lock", 1
server = connect(NODES, 30)
unreleased: list[int] = []


def commit(transaction: Any, refusal: type[Exception]) -> Any:
    """The results, or None after this refusal."""
    results = transaction.commit_async().get(timeout=PATIENCE)
    errors = [result for result in results if isinstance(result, Exception)]
    if errors and not any(isinstance(error, refusal) for error in errors):
        raise errors[0]
    return None if errors else results


def release(holder: int) -> None:
    """The lock goes only together with the node of its holder, so a late request cannot take it from another one."""
    transaction = server.transaction()
    transaction.delete(f"{LOCK}-{holder}")
    transaction.delete(LOCK)
    commit(transaction, NoNodeError)
    unreleased.remove(holder)


def acquire(holder: int) -> int | None:
    # A request without an answer may have left this session the lock.
    while unreleased:
        release(unreleased[0])
    unreleased.append(holder)
    transaction = server.transaction()
    transaction.create(LOCK, ephemeral=True)
    transaction.create(f"{LOCK}-{holder}", ephemeral=True)
    transaction.set_data(LOCK, b"")
    results = commit(transaction, NodeExistsError)
    if not results:
        unreleased.remove(holder)
    return results[-1].czxid if results else None


def renew(holder: int) -> bool:
    """Each request renews the session. Only a write shows that the leader still knows it."""
    transaction = server.transaction()
    transaction.set_data(f"{LOCK}-{holder}", b"")
    return commit(transaction, NoNodeError) is not None


reenact.run_lease(acquire, renew, release)
