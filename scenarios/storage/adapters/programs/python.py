"""Stores of Python libraries behind three commands: `python.py LIBRARY open`, `commit` and `read`.

Each commit replaces the whole contents, so that the library can make it atomic.
"""

import sys


class Pickledb:
    """pip install pickledb"""

    def __init__(self):
        from pickledb import PickleDB

        self.store = PickleDB("store.json").load()

    def read(self):
        return self.store.get("contents", {})

    def save(self, contents):
        self.store.set("contents", contents)
        self.store.save()


class Tinydb:
    """pip install tinydb"""

    def __init__(self):
        from tinydb import TinyDB

        self.store = TinyDB("store.json")

    def read(self):
        documents = self.store.all()
        return documents[0]["contents"] if documents else {}

    def save(self, contents):
        from tinydb import where

        self.store.upsert({"contents": contents}, where("contents").exists())


class Persistqueue:
    """pip install persist-queue: each entry has the whole contents"""

    def __init__(self):
        from persistqueue import Queue

        self.store = Queue("queue", tempdir=".")

    def read(self):
        contents = {}
        while self.store.qsize():
            contents = self.store.get()
        return contents

    def save(self, contents):
        self.store.put(contents)


store = {"pickledb": Pickledb, "tinydb": Tinydb, "persist-queue": Persistqueue}[sys.argv[1]]()
if sys.argv[2] == "commit":
    contents = store.read()
    for line in sys.stdin:
        key, value = line.rstrip("\n").split(" ")
        if value:
            contents[key] = value
        else:
            contents.pop(key, None)
    store.save(contents)
elif sys.argv[2] == "read":
    for key, value in store.read().items():
        print(key, value)
