"""Transactions of MongoDB. `$URI` names a replica set or a router."""

from __future__ import annotations

import os
from typing import Any

from pymongo import MongoClient, WriteConcern
from pymongo.errors import PyMongoError
from pymongo.read_concern import ReadConcern

import reenact

client: Any = MongoClient(os.environ["URI"], timeoutMS=3000, heartbeatFrequencyMS=1000)


def transact(steps: list[reenact.Step]) -> list[list[int]]:
    table, lists = client.test.lists, []
    with client.start_session() as session:
        session.start_transaction(ReadConcern("snapshot"), WriteConcern("majority"))
        try:
            for key, value in steps:
                if value is None:
                    lists.append((table.find_one({"_id": key}, session=session) or {}).get("values", []))
                else:
                    table.update_one({"_id": key}, {"$push": {"values": value}}, upsert=True, session=session)
        except PyMongoError as error:
            raise reenact.Refused(error) from error
        session.commit_transaction()
    return lists


reenact.run_transactions(transact)
