"""A stream of redis as a log. The replica has followers, too."""

from __future__ import annotations

import os

from resp import Error, ask

import reenact

NODES = os.environ["NODES"].split()


def append(value: int) -> str:
    try:
        return str(ask(NODES[0], f"XADD log * value {value}"))
    except (Error, OSError) as error:
        # The other machine may be the primary.
        NODES.append(NODES.pop(0))
        if isinstance(error, (Error, ConnectionRefusedError)):
            raise reenact.Refused(error) from error
        raise


def follow(after: str | None) -> list[tuple[str, str]]:
    [(_, entries)] = ask(reenact.node(), f"XREAD STREAMS log {after or 0}") or [("log", [])]
    return [(position, fields[1]) for position, fields in entries]


reenact.run_log(append, follow)
