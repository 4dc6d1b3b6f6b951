"""A client of memcached without a library."""
import socket

import reenact


def ask(line, data=b""):
    with socket.create_connection(("cache", 11211), timeout=2) as server:
        server.sendall(line.encode() + b"\r\n" + data)
        answer = server.makefile("rb")
        first = answer.readline()
        if first.startswith(b"VALUE"):
            return answer.read(int(first.split()[3])).decode()
        if first not in (b"STORED\r\n", b"DELETED\r\n", b"NOT_FOUND\r\n", b"END\r\n"):
            raise OSError(first)
        return None


reenact.run(
    write=lambda key, value: ask(f"set {key} 0 0 {len(value)}", value.encode() + b"\r\n"),
    read=lambda key: ask(f"get {key}"),
    remove=lambda key: ask(f"delete {key}"),
)
