"""Shows without a simulation that ZooKeeper removes a node because of a snapshot that it has rejected.

It needs Debian's packages zookeeper and python3-kazoo, and uses one port of the loopback interface. The exit status is
1 if the node is lost. With the argument `unreadable`, the damage is at the beginning of the file, and does no harm.
"""

from __future__ import annotations

import contextlib
import socket
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from kazoo.client import KazooClient

JAVA = ["java", "-cp", "/usr/share/java/slf4j-simple.jar:/usr/share/java/zookeeper.jar"]
VALUE = b"this node is persistent"
# In a snapshot, the value is followed by the ACL, four numbers of eight bytes, three of four, and the ephemeral owner.
OWNER = 8 + 4 * 8 + 3 * 4


@contextlib.contextmanager
def server(folder: Path) -> Iterator[Any]:
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    settings = f"dataDir={folder}\nclientPortAddress=127.0.0.1\nclientPort={port}\nadmin.enableServer=false\n"
    (folder / "zoo.cfg").write_text(settings)
    command = [*JAVA, "org.apache.zookeeper.server.ZooKeeperServerMain", str(folder / "zoo.cfg")]
    with subprocess.Popen(command, stderr=subprocess.DEVNULL) as process:
        try:
            client = KazooClient(f"127.0.0.1:{port}", connection_retry={"max_tries": -1, "max_delay": 0.2})
            client.start(timeout=120)
            yield client
            client.stop()
        finally:
            process.terminate()


def main(folder: Path) -> None:
    with server(folder) as client:
        client.create("/node", VALUE)
    # Each start writes a snapshot. The older one and the log stay sound.
    for _ in range(2):
        with server(folder):
            pass
    newest = max(folder.glob("version-2/snapshot.*"), key=lambda path: int(path.suffix[1:], 16))
    data = bytearray(newest.read_bytes())
    data[0 if sys.argv[1:] == ["unreadable"] else data.index(VALUE) + len(VALUE) + OWNER + 7] ^= 1
    newest.write_bytes(data)
    with server(folder) as client:
        exists = client.exists("/node")
    print(f"after one bit of {newest.name} has changed, the node {'exists' if exists else 'is lost'}")
    sys.exit(0 if exists else 1)


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as name:
        main(Path(name))
