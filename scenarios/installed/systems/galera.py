"""A client of MariaDB with Galera. Each operation has a connection of its own, to any node."""

from __future__ import annotations

from typing import Any

import pymysql

import reenact

DEADLOCK = 1213


def connect(autocommit: bool) -> Any:
    try:
        return pymysql.connect(
            host=reenact.node(), database="test", autocommit=autocommit, connect_timeout=2, read_timeout=2
        )
    except pymysql.Error as error:
        raise reenact.Refused(error) from error


def transact(steps: list[reenact.Step]) -> list[list[str]]:
    append = "insert into lists values (%s, %s) on duplicate key update v = concat(v, ' ', values(v))"
    lists = []
    with connect(autocommit=False) as connection, connection.cursor() as cursor:
        try:
            for key, value in steps:
                if value is None:
                    cursor.execute("select v from lists where k = %s", key)
                    lists.append((cursor.fetchone() or [""])[0].split())
                else:
                    cursor.execute(append, (key, value))
            connection.commit()
        except pymysql.Error as error:
            if error.args[0] == DEADLOCK:
                raise reenact.Refused(error) from error
            raise
    return lists


def query(statement: str, *values: str) -> object:
    with connect(autocommit=True) as connection, connection.cursor() as cursor:
        cursor.execute(statement, values)
        row = cursor.fetchone()
        return row and row[0]


reenact.run_transactions(transact)
reenact.run(
    write=lambda key, value: query("replace into kv values (%s, %s)", key, value),
    read=lambda key: query("select v from kv where k = %s", key),
    remove=lambda key: query("delete from kv where k = %s", key),
)
