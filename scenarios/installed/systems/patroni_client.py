"""A client of PostgreSQL under Patroni. Each operation looks for the primary anew."""

from __future__ import annotations

from contextlib import closing

import psycopg2

import reenact

PRIMARY = "host=pg-1,pg-2 user=postgres target_session_attrs=read-write connect_timeout=2 tcp_user_timeout=3000"
# Without keepalives, a query waits forever if its connection is silently dropped.
KEEPALIVES = "keepalives_idle=1 keepalives_interval=1"


def query(statement: str, *values: str) -> object:
    with closing(psycopg2.connect(f"{PRIMARY} {KEEPALIVES}")) as connection:
        connection.autocommit = True
        cursor = connection.cursor()
        cursor.execute(statement, values)
        row = cursor.description and cursor.fetchone()
        return row[0] if row else None


reenact.run(
    write=lambda key, value: query(
        "insert into kv values (%s, %s) on conflict (k) do update set v = excluded.v", key, value
    ),
    read=lambda key: query("select v from kv where k = %s", key),
    remove=lambda key: query("delete from kv where k = %s", key),
)
