"""The stream of NATS as a log. Each entry has a subject of its own, and its sequence number is its position."""

from __future__ import annotations

import binascii
import json
from collections.abc import Iterator

from nats import API, NO_MESSAGE, ask, store

import reenact


def follow(after: int | None) -> Iterator[tuple[int, bytes]]:
    while True:
        question = json.dumps({"seq": (after or 0) + 1, "next_by_subj": "log.*"})
        try:
            message = ask(f"{API}.MSG.GET.S", question, reenact.node())["message"]
        except OSError as error:
            if f"'err_code': {NO_MESSAGE}" in str(error):
                return
            raise
        after = int(message["seq"])
        yield after, binascii.a2b_base64(message["data"])


reenact.run_log(lambda value: store(f"log.{value}", str(value), reenact.node()), follow)
