"""Appends each write to the table kv on the machine db. The last row of a key has its value."""

from __future__ import annotations

import psycopg2

import reenact

LIMITS = {"connect_timeout": 2, "tcp_user_timeout": 3000, "keepalives_idle": 1, "keepalives_interval": 1}
links: list[psycopg2.extensions.connection] = []


def sql(statement: str, *values: str) -> str | None:
    """Runs a statement as a transaction, and returns its first value. A connection that fails is not used again."""
    link = links.pop() if links else psycopg2.connect(host="db", user="postgres", **LIMITS)
    link.autocommit = True
    cursor = link.cursor()
    cursor.execute(statement, values)
    links.append(link)
    row = cursor.fetchone() if cursor.description else None
    return row[0] if row else None


reenact.run(
    write=lambda key, value: sql("insert into kv (k, v) values (%s, %s)", key, value),
    read=lambda key: sql("select v from kv where k = %s order by id desc limit 1", key),
)
