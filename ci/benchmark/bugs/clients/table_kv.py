"""Writes, reads and removes keys of the table `kv` of PostgreSQL on `db`. Each statement is a transaction."""

from __future__ import annotations

from typing import Any

import psycopg2

import reenact

LIMITS = {"connect_timeout": 2, "tcp_user_timeout": 3000, "keepalives_idle": 1, "keepalives_interval": 1}
UPSERT = "insert into kv values (%s, %s) on conflict (k) do update set v = excluded.v"

# The connection returns to this list only if its statement succeeds.
links: list[Any] = []


def sql(statement: str, *values: str) -> Any:
    link = links.pop() if links else psycopg2.connect(host="db", user="postgres", **LIMITS)
    link.autocommit = True
    cursor = link.cursor()
    cursor.execute(statement, values)
    links.append(link)
    return cursor.fetchone() if cursor.description else None


reenact.run(
    write=lambda key, value: sql(UPSERT, key, value),
    read=lambda key: (sql("select v from kv where k = %s", key) or [None])[0],
    remove=lambda key: sql("delete from kv where k = %s", key),
)
