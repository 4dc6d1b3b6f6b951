"""Sends the requests of its standard input to `$NODE`. Each is a path and its fields, with keys as plain text."""

from __future__ import annotations

import json
import sys
from typing import Any

from etcd import NODE, ask, encode

# With these statuses of gRPC, the request may still take effect: cancelled, deadline exceeded, unavailable.
UNSURE = {1, 4, 14}


def encoded(fields: dict[str, Any]) -> dict[str, Any]:
    return {name: encode(it) if name in ("key", "range_end", "value") else it for name, it in fields.items()}


for line in sys.stdin:
    path, _, fields = line.partition(" ")
    try:
        ask(NODE, path, **json.loads(fields, object_hook=encoded))
    except OSError as error:
        # etcd may refuse any request.
        if not str(error).startswith("{") or json.loads(str(error)).get("code") in UNSURE:
            raise
