"""The client and the operator of PostgreSQL with a standby. The first argument names a function below."""

from __future__ import annotations

import contextlib
import fcntl
import os
import sys
from typing import Any

import psycopg2
import psycopg2.errors

NODE, SEED = os.environ["NODE"], int(os.environ["SEED"])
PRIMARY = ",".join(os.environ["NODES"].split())
FOLDERS = 40
links: dict[str, Any] = {}


def connect(host: str, database: str = "postgres") -> Any:
    wanted = "read-write" if host == PRIMARY else "any"
    limits = {"connect_timeout": 2, "tcp_user_timeout": 3000, "keepalives_idle": 1, "keepalives_interval": 1}
    link = psycopg2.connect(host=host, user="postgres", dbname=database, target_session_attrs=wanted, **limits)
    link.autocommit = True
    return link


def sql(host: str, statement: str, *values: object) -> list[Any]:
    link = links.pop(host, None) or connect(host)
    cursor = link.cursor()
    cursor.execute(statement, values or None)
    links[host] = link
    return list(cursor) if cursor.description else []


def setup() -> None:
    sql(PRIMARY, "create table kv (k text primary key, v text); create table prepared (seed bigint)")


def dump() -> None:
    """The table and its index must give the same rows."""
    by_index = "set enable_seqscan = off; select k, v from kv order by k"
    by_table = "reset enable_seqscan; set enable_indexscan = off; select k, v from kv order by k"
    rows = sql(NODE, "begin isolation level repeatable read; " + by_index)
    if rows != sql(NODE, by_table):
        sys.exit("the index has other rows than the table")
    for key, value in rows:
        print(key, value)


def role(wanted: str) -> None:
    for node in os.environ["MEMBERS"].split():
        with contextlib.suppress(psycopg2.OperationalError):
            if sql(node, "select pg_is_in_recovery()") == [(wanted == "standby",)]:
                return print(node)


def on_node(statement: str) -> None:
    sql(NODE, statement)


def on_primary(*statements: str) -> None:
    sql(PRIMARY, statements[SEED % len(statements)])


def take_turn() -> None:
    """Waits for the end of other commands that have called this."""
    fcntl.flock(os.open("/tmp/lock", os.O_CREAT), fcntl.LOCK_EX)


def finish_prepared() -> None:
    take_turn()
    for (name,) in sql(PRIMARY, "select gid from pg_prepared_xacts"):
        sql(PRIMARY, "commit prepared %s", name)


def reindex() -> None:
    finish_prepared()
    on_primary("reindex table kv", "reindex table concurrently kv")


def prepare() -> None:
    """Commits the prepared transactions of earlier commands, and prepares another one."""
    finish_prepared()
    sql(PRIMARY, "begin; insert into prepared values (%s); prepare transaction %s", SEED, str(SEED))


def copy() -> None:
    take_turn()
    sql(PRIMARY, "drop database if exists copy")
    sql(PRIMARY, "create database copy")


def use_tablespace() -> None:
    """Makes a tablespace, uses it, and drops it. A crash may leave files there, so each attempt takes a free folder."""
    take_turn()
    name = f"space{SEED}"
    for number in range(FOLDERS):
        with contextlib.suppress(psycopg2.errors.ObjectInUse):
            sql(PRIMARY, f"create tablespace {name} location '/disk/spaces/{number}'")
            break
    of_table = [f"alter table kv set tablespace {name}", "alter table kv set tablespace pg_default"]
    for statement in of_table if SEED % 2 else [f"create database {name} tablespace {name}", f"drop database {name}"]:
        sql(PRIMARY, statement)
    sql(PRIMARY, f"drop tablespace {name}")


def promote() -> None:
    if sql(NODE, "select pg_is_in_recovery()") == [(True,)] and sql(NODE, "select pg_promote(true, 10)") != [(True,)]:
        sys.exit("the standby is still in recovery")


def work() -> None:
    import reenact

    def read(key: str) -> str | None:
        rows = sql(reenact.node(), "select v from kv where k = %s", key)
        return str(rows[0][0]) if rows else None

    def change(statement: str, *values: str) -> None:
        try:
            links[PRIMARY] = links.get(PRIMARY) or connect(PRIMARY)
        except psycopg2.OperationalError as error:
            raise reenact.Refused(error) from error
        sql(PRIMARY, statement, *values)

    store = "insert into kv values (%s, %s) on conflict (k) do update set v = excluded.v"
    reenact.run(
        write=lambda key, value: change(store, key, value),
        read=read,
        remove=lambda key: change("delete from kv where k = %s", key),
    )


globals()[sys.argv[1] if sys.argv[1:] else "work"](*sys.argv[2:])
