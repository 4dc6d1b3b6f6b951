"""A key-value server with a thread for each request."""

import random
import uuid
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path


class Handler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        _, key, *value = self.path.split("/")
        if value:
            new = Path(f"new-{uuid.uuid4()}")
            new.write_text(value[0])
            new.rename(key)
        self.send_response(200)
        body = Path(key).read_bytes() if Path(key).exists() else b""
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


print(random.random(), hash("a"))
ThreadingHTTPServer(("", 8080), Handler).serve_forever()
