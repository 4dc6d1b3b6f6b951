"""A shop with a planted bug. `shop.py api` accepts orders, and `shop.py worker` ships them."""

import sys
import time
from http.server import BaseHTTPRequestHandler, HTTPServer

import psycopg2

SERVER = "host=db user=postgres connect_timeout=2 tcp_user_timeout=2000 keepalives_idle=1 keepalives_interval=1"


class Database:
    """One connection, which is made again after an error."""

    def __init__(self) -> None:
        self.connection: psycopg2.extensions.connection | None = None

    def transaction(self, sql: str, *values: int) -> list[tuple[int, ...]]:
        if self.connection is None or self.connection.closed:
            self.connection = psycopg2.connect(SERVER)
        with self.connection, self.connection.cursor() as cursor:
            cursor.execute(sql, values)
            return list(cursor) if cursor.description else []


db = Database()
ADD_ORDER = "insert into orders values (%s) on conflict do nothing returning id"


def place(order: int) -> None:
    """Clients repeat a request until they get an answer, so only a new order gets a job."""
    if db.transaction(ADD_ORDER, order):
        time.sleep(0.1)  # stands for the call of another service
        db.transaction("insert into jobs values (%s)", order)


class Api(BaseHTTPRequestHandler):
    def do_PUT(self) -> None:
        place(self.number())
        self.answer("")

    def do_GET(self) -> None:
        self.answer("".join(f"{order}\n" for (order,) in db.transaction("select id from shipments")))

    def number(self) -> int:
        return int(self.path.rsplit("/", 1)[1])

    def answer(self, text: str) -> None:
        self.send_response(200)
        self.send_header("Content-Length", str(len(text)))
        self.end_headers()
        self.wfile.write(text.encode())


def ship() -> None:
    while True:
        try:
            db.transaction("with done as (delete from jobs returning id) insert into shipments (id) table done")
        except psycopg2.Error as error:
            print("will try again:", error)
        time.sleep(0.2)


if sys.argv[1] == "api":
    HTTPServer(("", 8000), Api).serve_forever()
ship()
