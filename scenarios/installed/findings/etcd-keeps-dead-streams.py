#!/usr/bin/env python3
"""Shows without the simulation that etcd 3.5 keeps dead connections to its peers. See FINDINGS.md.

Three members talk through a relay, which then stops forwarding for the open connections, as a firewall does that has
lost its state. New connections work. The script uses the loopback ports 23791 to 23793, 23801 to 23803 and 23811 to
23813. The status is 1 if the cluster takes no write for a minute.
"""

import contextlib
import socket
import subprocess
import sys
import tempfile
import threading
import time

MEMBERS = (1, 2, 3)
CLIENT, PEER, RELAY = 23790, 23800, 23810
PATIENCE_SECONDS = 60

connections: list[socket.socket] = []
forgotten: set[socket.socket] = set()


def url(base: int, member: int) -> str:
    return f"http://127.0.0.1:{base + member}"


def forward(source: socket.socket, target: socket.socket) -> None:
    with contextlib.suppress(OSError):
        while (data := source.recv(65536)) and source not in forgotten:
            target.sendall(data)
    if source not in forgotten:
        with contextlib.suppress(OSError):
            target.shutdown(socket.SHUT_RDWR)


def relay(member: int) -> None:
    listener = socket.create_server(("127.0.0.1", RELAY + member))
    while True:
        near, _ = listener.accept()
        try:
            far = socket.create_connection(("127.0.0.1", PEER + member))
        except OSError:
            near.close()
            continue
        connections.extend((near, far))
        for ends in (near, far), (far, near):
            threading.Thread(target=forward, args=ends, daemon=True).start()


def start(member: int, directory: str) -> subprocess.Popen[bytes]:
    options = {
        "name": str(member),
        "data-dir": f"{directory}/{member}",
        "initial-cluster": ",".join(f"{other}={url(RELAY, other)}" for other in MEMBERS),
        "listen-peer-urls": url(PEER, member),
        "initial-advertise-peer-urls": url(RELAY, member),
        "listen-client-urls": url(CLIENT, member),
        "advertise-client-urls": url(CLIENT, member),
    }
    arguments = [f"--{name}={value}" for name, value in options.items()]
    return subprocess.Popen(["etcd", *arguments], stderr=subprocess.DEVNULL)


def seconds_until_write() -> float | None:
    began = time.monotonic()
    while time.monotonic() - began < PATIENCE_SECONDS:
        put = ["etcdctl", f"--endpoints={url(CLIENT, 1)}", "--command-timeout=2s", "put", "key", "value"]
        if subprocess.run(put, capture_output=True, check=False).returncode == 0:
            return time.monotonic() - began
        time.sleep(0.5)
    return None


def main() -> int:
    for member in MEMBERS:
        threading.Thread(target=relay, args=(member,), daemon=True).start()
    with tempfile.TemporaryDirectory() as directory:
        servers = [start(member, directory) for member in MEMBERS]
        try:
            if seconds_until_write() is None:
                print("the cluster does not start", file=sys.stderr)
                return 2
            time.sleep(2)
            forgotten.update(connections)
            seconds = seconds_until_write()
        finally:
            for server in servers:
                server.kill()
                server.wait()
    print(
        f"no write succeeds in {PATIENCE_SECONDS} s" if seconds is None else f"a write succeeds after {seconds:.0f} s"
    )
    return int(seconds is None)


if __name__ == "__main__":
    sys.exit(main())
