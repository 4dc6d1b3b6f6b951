"""Admin commands for the records of PostgreSQL's log that clients of keys never write.

The first argument names a function below. Each command replaces its own objects, so it can run again after a fault.
"""

from __future__ import annotations

import contextlib
import os
import sys
import time
from typing import Any

from effects import expect, take_turn
from postgres import NODE, PRIMARY, TIMELINE, finish_prepared, session

# For each kind of index: its column, and a condition that it serves. SP-GiST is missing: with it, PostgreSQL 18 can
# spin on shared memory without a system call, and the run has no verdict.
INDEXES = {
    "btree": ("n", "n between 50 and 900"),
    "hash": ("t", "t = '7'"),
    "gin": ("a", "a @> array[3]"),
    "gist": ("p", "p <@ box '(0,0),(400,9)'"),
    "brin": ("m", "m < 500"),
}
ROWS = "select n, n % 50, array[n % 7, n], point(n, n % 13), n from generate_series(1, 1200) n"
# The count and the sum of the rows of a filled table. The transaction that makes them durable comments on the table.
FILLED = {"nested": (100, 9900), "loaded": (500, 125250)}


def rows(cursor: Any, statement: str) -> list[Any]:
    cursor.execute(statement)
    return list(cursor)


def compare_indexes(cursor: Any) -> None:
    """Each index must find the rows that the table has, within one snapshot."""
    cursor.execute("begin isolation level repeatable read; lock mixed in access share mode")
    for kind, (_, condition) in INDEXES.items():
        query = f"select count(*), sum(n) from mixed where {condition}"
        by_index = rows(cursor, f"set enable_seqscan = off; reset enable_indexscan; reset enable_bitmapscan; {query}")
        by_table = rows(cursor, f"reset all; set enable_indexscan = off; set enable_bitmapscan = off; {query}")
        expect(f"an index of kind {kind} agrees with its table", by_index, by_table)
    cursor.execute("commit")


def set_mark(cursor: Any, table: str) -> None:
    """Notes that a table is filled. A server may lose its comment with it, but no fault reaches this file."""
    [(timeline,)] = rows(cursor, TIMELINE)
    with open(f"/tmp/{table}.mark", "w") as file:
        print(timeline, time.time_ns(), file=file)


def mark(table: str) -> list[str]:
    """The timeline on which a table was filled, and a number that tells the attempts apart."""
    with contextlib.suppress(FileNotFoundError), open(f"/tmp/{table}.mark") as file:
        return file.read().split()
    return []


def check_mark(cursor: Any, table: str) -> None:
    """A primary must have each table that it has filled. A failover may lose those of earlier timelines."""
    kept = mark(table)
    if kept and rows(cursor, "select where not pg_is_in_recovery()") and rows(cursor, TIMELINE) == [(kept[0],)]:
        found = rows(cursor, f"select obj_description(to_regclass('{table}'), 'pg_class')")
        if mark(table) == kept:
            expect(f"the table {table} stays filled", found, [("filled",)])


def check_rows(cursor: Any, table: str) -> None:
    """A single server has no copy to compare with, so a filled table must have its known rows."""
    check_mark(cursor, table)
    if rows(cursor, f"select where to_regclass('{table}') is not null"):
        is_filled = f"obj_description('{table}'::regclass, 'pg_class') = 'filled'"
        for found in rows(cursor, f"select count(*), sum(n) from {table} having {is_filled}"):
            expect(f"the table {table} keeps its rows", found, FILLED[table])


def contents() -> None:
    """Prints the tables of the commands below as this machine has them, and checks their rows and indexes."""
    with session(NODE) as cursor:
        names = "select relname from pg_class where relname in ('mixed', 'nested', 'loaded') and relpersistence = 'p'"
        print("tables:")
        for (name,) in rows(cursor, f"{names} order by 1"):
            print(name, *rows(cursor, f"select count(*), sum(n) from {name}"))
            if name == "mixed":
                compare_indexes(cursor)
            else:
                check_rows(cursor, name)
        for name in FILLED:
            check_mark(cursor, name)


def indexes() -> None:
    """Splits and vacuums the pages of each kind of index."""
    with session(PRIMARY) as cursor:
        table = "create table if not exists mixed (n int, t text, a int[], p point, m int)"
        create = [
            f"create index if not exists {kind} on mixed using {kind} ({it})" for kind, (it, _) in INDEXES.items()
        ]
        cursor.execute("; ".join([table, *create, f"insert into mixed {ROWS}"]))
        cursor.execute("update mixed set t = '7' where n % 40 = 0; delete from mixed where n > 200")
        cursor.execute("vacuum analyze mixed")
        compare_indexes(cursor)


def subtransactions() -> None:
    """A session keeps only 64 subtransactions in memory, and tells the standby about further ones."""
    with session(PRIMARY) as cursor:
        check_rows(cursor, "nested")
        cursor.execute("create table if not exists nested (id serial, n int)")
        steps = (f"savepoint s; insert into nested (n) values ({n})" + n % 2 * "; rollback to s" for n in range(200))
        cursor.execute(f"begin; truncate nested; {'; '.join(steps)}; comment on table nested is 'filled'; commit")
        set_mark(cursor, "nested")
        expect("rolled back subtransactions leave no rows", rows(cursor, "select sum(n) from nested"), [(9900,)])


def load() -> None:
    """Fills an unlogged table, makes it durable, and sorts it. A crash before the second step empties it."""
    with session(PRIMARY) as cursor:
        check_rows(cursor, "loaded")
        with contextlib.suppress(FileNotFoundError):
            os.remove("/tmp/loaded.mark")
        cursor.execute("drop table if exists loaded; create unlogged table loaded (n int primary key)")
        cursor.execute("insert into loaded select generate_series(500, 1, -1)")
        cursor.execute("alter table loaded set logged; comment on table loaded is 'filled'")
        set_mark(cursor, "loaded")
        cursor.execute("cluster loaded using loaded_pkey")
        expect("a loaded table has its rows in order", rows(cursor, "table loaded"), [(n,) for n in range(1, 501)])


def decode() -> None:
    """A replication slot keeps the log. With `wal_level = logical`, it also returns each committed change once."""
    # A backup has a slot, too.
    own = "from pg_replication_slots where slot_name = 'slot'"
    with session(PRIMARY) as cursor:
        cursor.execute(f"select pg_drop_replication_slot(slot_name) {own}")
        if os.environ["WAL_LEVEL"] == "logical":
            cursor.execute("create table if not exists decoded (n int)")
            cursor.execute("select pg_create_logical_replication_slot('slot', 'test_decoding')")
            for number, end in enumerate(["commit", "rollback", "commit"]):
                cursor.execute(f"begin; insert into decoded values ({number}); {end}")
            changes = (
                "select right(data, 1) from pg_logical_slot_get_changes('slot', null, null) where data ~ 'decoded:'"
            )
            expect(
                "a slot returns each committed change once",
                rows(cursor, changes) + rows(cursor, changes),
                [("0",), ("2",)],
            )
        else:
            cursor.execute("select pg_create_physical_replication_slot('slot', true)")
            cursor.execute("select pg_replication_slot_advance('slot', pg_current_wal_flush_lsn())")
        cursor.execute("checkpoint")
        expect("a slot outlives a checkpoint", rows(cursor, f"select slot_name {own}"), [("slot",)])
        cursor.execute("select pg_drop_replication_slot('slot')")


if sys.argv[1] != "contents":
    take_turn(sys.argv[1])
    # `decode` needs this, too: a new logical slot waits for all open transactions.
    finish_prepared()
globals()[sys.argv[1]]()
