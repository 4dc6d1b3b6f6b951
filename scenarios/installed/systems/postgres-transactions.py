"""Transactions of PostgreSQL, at the isolation level that its configuration has."""

import psycopg2

import reenact

SERVER = "host=db user=postgres connect_timeout=2 tcp_user_timeout=3000 keepalives_idle=1 keepalives_interval=1"
READ = "select (select v from lists where k = %s)"
APPEND = "insert into lists values (%s, %s) on conflict (k) do update set v = lists.v || excluded.v"
db = psycopg2.connect(SERVER)


def transact(steps: list[reenact.Step]) -> list[list[int]]:
    global db
    db, lists = psycopg2.connect(SERVER) if db.closed else db, list[list[int]]()
    try:
        with db, db.cursor() as cursor:
            for key, value in steps:
                cursor.execute(*((READ, [key]) if value is None else (APPEND, [key, [value]])))
                lists += cursor.fetchone() if value is None else []
    except psycopg2.extensions.TransactionRollbackError as error:
        raise reenact.Refused(error) from error
    return lists


reenact.run_transactions(transact)
