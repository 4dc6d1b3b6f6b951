"""A client of MariaDB with Galera. Each operation has a connection of its own, to any node."""

from __future__ import annotations

import pymysql

import reenact


def query(statement: str, *values: str) -> object:
    options = {"database": "test", "autocommit": True, "connect_timeout": 2, "read_timeout": 2}
    with pymysql.connect(host=reenact.node(), **options) as connection, connection.cursor() as cursor:
        cursor.execute(statement, values)
        row = cursor.fetchone()
        return row and row[0]


reenact.run(
    write=lambda key, value: query("replace into kv values (%s, %s)", key, value),
    read=lambda key: query("select v from kv where k = %s", key),
    remove=lambda key: query("delete from kv where k = %s", key),
)
