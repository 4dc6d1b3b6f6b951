"""Checks the effects of admin commands.

A command that fails is only repeated, because a fault may have hit it. An assertion fails the run at once.
"""

from __future__ import annotations

import fcntl
import json
import os


def expect(message: str, found: object, wanted: object) -> None:
    """Sends an assertion `always`, as the SDKs of Antithesis do."""
    details = {"found": repr(found)[:300], "wanted": repr(wanted)[:300]}
    assertion = {"assert_type": "always", "message": message, "condition": found == wanted, "details": details}
    with open(os.environ["ANTITHESIS_SDK_LOCAL_OUTPUT"], "a") as file:
        print(json.dumps({"antithesis_assert": assertion}), file=file)


def take_turn(name: str) -> None:
    """Waits for the end of other commands that have called this with the same name."""
    fcntl.flock(os.open(f"/tmp/{name}.lock", os.O_CREAT), fcntl.LOCK_EX)
