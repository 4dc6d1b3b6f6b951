"""The client and the operator of PostgreSQL with a standby. The first argument names a function below."""

from __future__ import annotations

import contextlib
import fcntl
import os
import sys
import time
from collections.abc import Iterator
from typing import Any

import psycopg2
import psycopg2.errors

NODE, SEED = os.environ["NODE"], int(os.environ["SEED"])
PRIMARY = ",".join(os.environ["NODES"].split())
FOLDERS = 40
# A page of pg_multixact/offsets has 2,048 entries.
LOCKERS = 2100
# The prepared transactions that a primary has acknowledged, each with its timeline. No fault reaches this file.
ACKNOWLEDGED = "/tmp/prepared"
TIMELINE = "select left(pg_walfile_name(pg_current_wal_lsn()), 8)"
# An interrupted `drop database` leaves an invalid database, which has the limit -2.
DATABASES = "select datname from pg_database where datconnlimit <> -2 order by 1"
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


@contextlib.contextmanager
def session(host: str, database: str = "postgres") -> Iterator[Any]:
    """A cursor with a connection of its own."""
    with contextlib.closing(connect(host, database)) as link:
        yield link.cursor()


def setup() -> None:
    tables = "create table kv (k text primary key, v text); create table prepared (seed bigint)"
    sql(PRIMARY, tables + "; create table parent as select 1 as id")


def dump() -> None:
    """The table and its index must give the same rows."""
    by_index = "set enable_seqscan = off; select k, v from kv order by k"
    by_table = "reset enable_seqscan; set enable_indexscan = off; select k, v from kv order by k"
    rows = sql(NODE, "begin isolation level repeatable read; " + by_index)
    if rows != sql(NODE, by_table):
        sys.exit("the index has other rows than the table")
    for key, value in rows:
        print(key, value)


def objects() -> None:
    """Prints what admin commands have created. A primary must have each prepared transaction that it acknowledged."""
    with open(ACKNOWLEDGED, "a+") as file:
        file.seek(0)
        acknowledged = [line.split() for line in file]
    pending = sql(NODE, "select gid::bigint from pg_prepared_xacts")
    rows = sql(NODE, "select seed from prepared order by 1")
    if acknowledged and sql(NODE, "select pg_is_in_recovery()") == [(False,)]:
        # A failover may lose those of earlier timelines.
        [(present,)] = sql(NODE, TIMELINE)
        if any(timeline == present and (int(seed),) not in pending + rows for timeline, seed in acknowledged):
            sys.exit("an acknowledged prepared transaction is lost")
    print("prepared:", *(seed for (seed,) in rows))
    print("tablespaces:", *(name for (name,) in sql(NODE, "select spcname from pg_tablespace order by 1")))
    for (name,) in sql(NODE, DATABASES):
        if name not in ("postgres", "template0", "template1"):
            with session(NODE, name) as cursor:
                cursor.execute("select count(*) from pg_attribute")
                print(f"columns of {name}:", *cursor.fetchone())


def role(wanted: str) -> None:
    """A single server has both roles, because each role needs a machine."""
    for node in os.environ["MEMBERS"].split():
        with contextlib.suppress(psycopg2.OperationalError):
            if sql(node, "select pg_is_in_recovery()") == [(wanted == "standby" and node != PRIMARY,)]:
                return print(node)


def on_node(statement: str) -> None:
    sql(NODE, statement)


def on_primary(*words: str) -> None:
    finish_prepared()
    sql(PRIMARY, " ".join(words))


def take_turn() -> None:
    """Waits for the end of other commands that have called this."""
    fcntl.flock(os.open("/tmp/lock", os.O_CREAT), fcntl.LOCK_EX)


def finish_prepared(lock: int = fcntl.LOCK_SH) -> None:
    """Commits the prepared transactions, and makes `prepare` wait for the end of this command.

    A standby keeps the locks of a crashed transaction while an older one is prepared; see FINDINGS.md. So each command
    that locks a table calls this, after `take_turn`.
    """
    fcntl.flock(os.open("/tmp/prepare.lock", os.O_CREAT), lock)
    with open(ACKNOWLEDGED, "a") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        for (name,) in sql(PRIMARY, "select gid from pg_prepared_xacts"):
            sql(PRIMARY, "commit prepared %s", name)


def reindex(*options: str) -> None:
    take_turn()
    on_primary("reindex table", *options, "kv")


def prepare() -> None:
    """Commits the prepared transactions of earlier commands, and prepares one between two checkpoints."""
    take_turn()
    finish_prepared(fcntl.LOCK_EX)
    with session(PRIMARY) as cursor:
        cursor.execute(f"begin; insert into prepared values ({SEED}); {TIMELINE}")
        [timeline] = cursor.fetchone()
        sql(PRIMARY, "checkpoint")
        time.sleep(0.2)
        cursor.execute(f"prepare transaction '{SEED}'")
    with open(ACKNOWLEDGED, "a") as file:
        print(timeline, SEED, file=file)
    # This moves its state from the log into a file.
    sql(PRIMARY, "checkpoint")


@contextlib.contextmanager
def shared_row(lockers: int) -> Iterator[None]:
    """Holds a shared lock on a row while other transactions take it, as foreign keys do. Each creates a multixact."""
    with session(PRIMARY) as cursor:
        cursor.execute("begin; select from parent for key share")
        loop = f"for n in 1..{lockers} loop perform from parent for key share; commit; end loop"
        sql(PRIMARY, "set synchronous_commit = off")
        sql(PRIMARY, f"do $$ begin {loop}; end $$")
        sql(PRIMARY, "reset synchronous_commit")
        yield
        cursor.execute("commit")


def share_locks() -> None:
    with shared_row(LOCKERS):
        time.sleep(0.2)


def freeze() -> None:
    """Freezes all databases while rows are locked. The last vacuum truncates the multixacts that nothing needs."""
    take_turn()
    finish_prepared()
    with shared_row(1):
        sql(PRIMARY, "alter database template0 allow_connections true")
    with shared_row(LOCKERS):
        for (name,) in sql(PRIMARY, DATABASES):
            with session(PRIMARY, name) as cursor:
                cursor.execute("vacuum freeze")
    sql(PRIMARY, "alter database template0 allow_connections false")


def copy() -> None:
    take_turn()
    sql(PRIMARY, "drop database if exists copy")
    sql(PRIMARY, "create database copy")


@contextlib.contextmanager
def tablespace() -> Iterator[str]:
    """Creates a tablespace, and drops it. A crash may leave files there, so each attempt takes a free folder."""
    take_turn()
    for (name,) in sql(PRIMARY, "select spcname from pg_tablespace where spcname like 'space%'"):
        sql(PRIMARY, f"drop database if exists {name}")
        with contextlib.suppress(psycopg2.errors.ObjectNotInPrerequisiteState):
            sql(PRIMARY, f"drop tablespace {name}")
    name = f"space{SEED}"
    for number in range(FOLDERS):
        with contextlib.suppress(psycopg2.errors.ObjectInUse):
            sql(PRIMARY, f"create tablespace {name} location '/disk/spaces/{number}'")
            break
    yield name
    sql(PRIMARY, f"drop tablespace {name}")


def use_tablespace() -> None:
    with tablespace() as name:
        sql(PRIMARY, f"create database {name} tablespace {name}")
        sql(PRIMARY, f"drop database {name}")


def move_table() -> None:
    with tablespace() as name:
        on_primary(f"alter table kv set tablespace {name}")
        sql(PRIMARY, "alter table kv set tablespace pg_default")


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


if __name__ == "__main__":
    globals()[sys.argv[1] if sys.argv[1:] else "work"](*sys.argv[2:])
