"""Tells Reenact that pytest-xdist is active, whose workers collect the cases without `selection.py`.

`selection.rs` appends this file to `sitecustomize.py` in plans that shuffle.
"""

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any


def report_workers() -> None:
    plugin: Any = globals()

    def pytest_sessionstart(self: "Any", session: "Any") -> None:
        if session.config.pluginmanager.hasplugin("dsession"):
            plugin["events"].write("workers")

    plugin["Pytest"].pytest_sessionstart = pytest_sessionstart
