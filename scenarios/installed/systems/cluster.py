"""The client and the operator of Redis Cluster. The first argument names a function below."""

from __future__ import annotations

import contextlib
import fcntl
import os
import socket
import sys
import time
from typing import Any

from resp import PATIENCE, Error, ask, info, last_word, reading, start_background, writing

NODE, MEMBERS, SEED = os.environ["NODE"], os.environ["MEMBERS"].split(), int(os.environ["SEED"])
# Keys with the same tag share a slot. Each of these slots begins on another primary.
TAGS = ["{b}", "{c}", "{a}"]
# No key has this slot.
EMPTY_SLOT = 0


def address(node: str) -> str:
    return socket.gethostbyname(node)


def cli(*words: str) -> None:
    if os.spawnlp(os.P_WAIT, "redis-cli", "redis-cli", "--cluster", *words, "--cluster-yes"):
        sys.exit(1)


def nodes(node: str) -> list[dict[str, Any]]:
    lines = [line.split() for line in ask(node, "CLUSTER NODES").splitlines()]
    return [{"id": w[0], "host": w[1].split(":")[0], "flags": w[2], "primary": w[3], "slots": w[8:]} for w in lines]


def owner(slot: int, node: str) -> str:
    """The address of the primary of a slot, in the view of a machine."""
    [host] = [primary[0] for first, last, primary, *_ in ask(node, "CLUSTER SLOTS") if first <= slot <= last]
    return str(host)


def lasting_primaries(node: str) -> list[dict[str, Any]]:
    """The primaries with slots, without the spare machine: a procedure takes that away with its disk."""
    return [known for known in nodes(node) if known["slots"] and known["host"] != address("new")]


def setup() -> None:
    cli("create", *(f"{address(node)}:6379" for node in MEMBERS), "--cluster-replicas", "1")
    while any(info(node).get("master_link_status") == "down" for node in MEMBERS):
        time.sleep(0.2)


def slots() -> None:
    """Each machine must know the same primaries, and a replica must have as many keys as its primary."""
    state = info(NODE)
    if info(NODE, "CLUSTER INFO")["cluster_state"] != "ok":
        sys.exit("the cluster is down")
    if state["role"] == "slave" and ask(NODE, "DBSIZE") != ask(state["master_host"], "DBSIZE"):
        sys.exit("the replica has other keys than its primary")
    # Newer clients ask for this map. Releases before 7.0 lack it.
    with contextlib.suppress(Error):
        ask(NODE, "CLUSTER SHARDS")
    print(*sorted(f"{first}-{last}:{primary[0]}" for first, last, primary, *_ in ask(NODE, "CLUSTER SLOTS")))


def views() -> None:
    """Asks each member that answers for its map of the slots, as two clients do when they connect."""
    for member in MEMBERS:
        with contextlib.suppress(OSError, Error):
            ask(member, "CLUSTER SLOTS", "CLUSTER SHARDS", "CLUSTER SHARDS")


def reshard(setslot_options: str = "") -> None:
    """Moves a slot with keys, as the specification of the cluster describes it."""
    fcntl.flock(os.open("/tmp/lock", os.O_CREAT), fcntl.LOCK_EX)
    if any("[" in ask(node, "CLUSTER NODES") for node in MEMBERS):
        # An interrupted move leaves a key on both machines. Clients see that of the source.
        return cli("fix", f"{address(NODE)}:6379", "--cluster-replace")
    slot = ask(NODE, f"CLUSTER KEYSLOT {TAGS[SEED % len(TAGS)]}")
    host = owner(slot, NODE)
    primaries = lasting_primaries(host)
    [source] = [node for node in primaries if "myself" in node["flags"]]
    target = [node for node in primaries if node is not source][SEED // 3 % 2]
    ask(target["host"], f"CLUSTER SETSLOT {slot} IMPORTING {source['id']}{setslot_options}")
    ask(host, f"CLUSTER SETSLOT {slot} MIGRATING {target['id']}{setslot_options}")
    while keys := ask(host, f"CLUSTER GETKEYSINSLOT {slot} 1"):
        ask(host, f"MIGRATE {target['host']} 6379 {keys[0]} 0 {PATIENCE * 1000 // 2}")
    for node in [target, source]:
        ask(node["host"], f"CLUSTER SETSLOT {slot} NODE {target['id']}{setslot_options}")


def agreed_reshard() -> None:
    """Moves a slot once all machines know the last move. Its target takes the next epoch without asking the others."""

    def view(node: str) -> str:
        owners = sorted((first, last, primary[0]) for first, last, primary, *_ in ask(node, "CLUSTER SLOTS"))
        return f"{info(node, 'CLUSTER INFO')['cluster_current_epoch']} {owners}"

    fcntl.flock(os.open("/tmp/turn", os.O_CREAT), fcntl.LOCK_EX)
    while len(set(map(view, MEMBERS))) > 1:
        time.sleep(0.1)
    # By default, valkey gives up after waiting two seconds for a replica, which later applies the command alone.
    reshard(f" TIMEOUT {PATIENCE * 1000 // 2}" if "valkey_version" in info(NODE) else "")


def failover() -> None:
    """Lets the machine take the place of its primary, or give its own place to its replica."""
    known = nodes(NODE)
    [me] = [node for node in known if "myself" in node["flags"]]
    # After a failover during a move, both machines of a pair can be primaries.
    replicas = [NODE] if me["primary"] != "-" else [node["host"] for node in known if node["primary"] == me["id"]]
    for replica in replicas[:1]:
        ask(replica, "CLUSTER FAILOVER")
        while info(replica)["role"] != "master":
            time.sleep(0.1)


def rewrite() -> None:
    start_background(NODE, "BGREWRITEAOF")


def meet() -> None:
    ask(NODE, f"CLUSTER MEET {address(MEMBERS[0])} 6379")
    if len(nodes(NODE)) < len(MEMBERS):
        sys.exit("the new machine does not know all others")


def rejoin() -> None:
    """The machine keeps its id, which the others ban for a minute after they have forgotten it."""
    ask(NODE, "CLUSTER RESET SOFT", f"CLUSTER MEET {address(MEMBERS[0])} 6379")


def assign_empty_slot(host: str) -> None:
    """Gives the slot to a primary, and fails unless all members agree within a second."""
    if (source := owner(EMPTY_SLOT, host)) != host:
        ids, setslot = {node["host"]: node["id"] for node in nodes(host)}, f"CLUSTER SETSLOT {EMPTY_SLOT}"
        ask(host, f"{setslot} IMPORTING {ids[source]}", f"{setslot} NODE {ids[host]}")
    for _ in range(5):
        time.sleep(0.2)
        if all(owner(EMPTY_SLOT, member) == host for member in MEMBERS):
            return
    # The claim needs the highest epoch, and another move may have taken the same one.
    ask(host, "CLUSTER BUMPEPOCH")
    sys.exit("the members disagree about the primary of a slot")


def take_slot() -> None:
    assign_empty_slot(address(NODE))


def return_slot() -> None:
    """Gives the slot to the primary of the next one."""
    assign_empty_slot(owner(EMPTY_SLOT + 1, NODE))


def forget() -> None:
    for member in (member for member in MEMBERS if member != NODE):
        for node in nodes(member):
            if node["host"] == address(NODE):
                ask(member, f"CLUSTER FORGET {node['id']}")


def work() -> None:
    import reenact

    def route(*commands: str) -> tuple[str, Any]:
        """Follows the redirections. Returns the machine that has answered, and its answer."""
        node, first = reenact.node(), list[str]()
        for _ in range(5):
            try:
                return node, ask(node, *first, *commands)
            except ConnectionRefusedError as error:
                raise reenact.Refused(error) from error
            except Error as error:
                kind, *_, place = str(error).split()
                if kind not in ("MOVED", "ASK"):
                    raise reenact.Refused(error) from error
                node, first = place.split(":")[0], ["ASKING"] if kind == "ASK" else []
        raise reenact.Refused("the machines send the client to each other")

    def tagged(key: str) -> str:
        return TAGS[int(key[1:]) % len(TAGS)] + key

    def write(key: str, value: str | None = None) -> None:
        node, _ = route(*writing(tagged(key), value))
        with contextlib.suppress(Error):
            if ask(node, "WAIT 1 500") > 0:
                return
        raise TimeoutError("the replica has not confirmed the write")

    def read(key: str) -> str | None:
        """Also takes a lock that soon expires. No checker judges that key."""
        lock = TAGS[int(key[1:]) % len(TAGS)] + "lock"
        with contextlib.suppress(reenact.Refused):
            route(f"SET {lock} 1 NX PX {10 << SEED % 6}")
        return last_word(route(reading(tagged(key)))[1])

    reenact.run(write=write, remove=write, read=read)


globals()[sys.argv[1] if sys.argv[1:] else "work"](*sys.argv[2:])
