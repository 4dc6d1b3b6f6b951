"""Draws commands from the server's own description, `COMMAND DOCS`. It knows no single command.

`learn` tries random arguments, and prints the values that each argument has accepted. `draw` reads these, and prints
the operations for `$SEED`. wire.py describes their notation.
"""

from __future__ import annotations

import json
import os
import sys
import time
from collections.abc import Iterator
from random import Random
from typing import Any

from wire import Error, Link, meaning, pairs

# A command or one of its arguments, as the server describes it. A command also has the values that it has `accepted`.
Described = dict[str, Any]
Book = dict[str, Described]

SMALL = ["0", "1", "1", "2", "2", "3", "5", "-1", "-2", "10", "100", "1000", "100000"]
EXTREME = [str(number) for number in (2**31 - 1, 2**32, 2**48 - 1, 2**53 + 1, 2**63 - 1, -(2**63), 2**63 // 1000)]
FLOATS = ["0", "1", "-1", "1.5", "0.1", "-0", "3.0e-5", "13.36", "38.11", "1e17", "1e308", "inf", "-inf", "5000"]
NAMES = ["a", "b"]
# Some of these make a collection leave its compact encoding, or span several blocks of a disk.
TEXTS = [*NAMES * 3, "c", '""', "1", "-7", "0.5", "007", str(2**63 - 1), "@70*x", "@9000*y", r"\x00\xff\r\n"]
# The description calls ranges, ids and the like a string. These are the forms that the manual uses.
MARKS = "* $ > - + 0 0-0 1-1 2-0 3-* 5-5 9-1 (1 [a (c -inf +inf i8 u4 #1 2".split()  # noqa: SIM905
TIMES = [f"@{unit}{by * second:+}" for unit, second in (("s", 1), ("ms", 1000)) for by in (-1, 1, 2, 10**6)]
POOLS = {
    "integer": SMALL * 2 + EXTREME,
    "double": FLOATS,
    "unix-time": TIMES * 3 + ["0", "1"] + EXTREME,
    "pattern": ["*", "#", "a*"],
}
# A read with such a number can ask for an endless answer.
TOO_MANY = {*EXTREME, "100000"}
# The lengths of a list of arguments. The long ones outgrow the compact encodings.
LENGTHS = [1] * 120 + [2] * 45 + [3] * 30 + [8, 8, 8, 70, 200]
PASSES = 40
OPERATIONS = 2000


class Word(str):
    """The value of an argument, which knows its place in the description and its type."""

    path = kind = ""


class Dice:
    """Draws commands for some groups of commands, such as `hash`. The two keys of each begin with `prefix`."""

    def __init__(self, random: Random, book: Book, groups: list[str], prefix: str = "") -> None:
        self.random, self.book, self.groups, self.prefix = random, book, groups, prefix
        own = [(it["group"], it["accepted"]) for it in book.values() if it["group"] in (*groups, "generic")]
        self.by_name = {(group, path.rpartition("/")[2]): it for group, all in own for path, it in all.items()}

    def command(self, name: str, is_learning: bool = False) -> list[str]:
        self.spec, self.is_learning = self.book[name], is_learning
        return name.upper().split("|") + self.sequence(self.spec["arguments"], "")

    def sequence(self, arguments: list[Described], path: str, turn: int = 0) -> list[str]:
        words: list[str] = []
        count_at, length = None, self.random.choice(LENGTHS[:-5] if self.is_learning or turn else LENGTHS)
        for argument in arguments:
            flags, here = argument.get("flags", []), f"{path}/{argument['name']}"
            if "optional" in flags and self.random.random() < 0.65:
                continue
            times = length if "multiple" in flags else 1
            if "multiple" in flags and count_at is not None:
                words[count_at] = str(times)
            for own in range(times):
                words += [argument["token"]] if "token" in argument and (own == 0 or "multiple_token" in flags) else []
                # The description does not say which number counts a list, but its name does.
                if argument["name"].startswith("num") and argument["type"] == "integer" and argument != arguments[-1]:
                    count_at = len(words)
                    words.append("1")
                else:
                    words += self.words(argument, here, max(turn, own))
        return words

    def words(self, argument: Described, path: str, turn: int) -> list[str]:
        if argument["type"] == "oneof":
            return self.sequence([self.random.choice(argument["arguments"])], path, turn)
        if argument["type"] == "block":
            return self.sequence(argument["arguments"], path, turn)
        if argument["type"] == "pure-token":
            return []
        if argument["type"] == "key":
            is_own = self.spec["group"] in self.groups and self.random.random() < 0.93
            group = self.spec["group"] if is_own else self.random.choice(self.groups)
            return [f"{self.prefix}{group}{self.random.choice('112')}"]
        word = Word(self.value(argument, path, turn))
        word.path, word.kind = path, argument["type"]
        return [word]

    def value(self, argument: Described, path: str, turn: int) -> str:
        random, accepted = self.random, self.spec["accepted"]
        known = accepted.get(path) or self.of_others(argument["name"])
        if not known or random.random() < (0.5 if self.is_learning else 0.07 / (1 + turn)):
            drawn = random.choice(POOLS.get(argument["type"]) or random.choice([NAMES, TEXTS, MARKS, MARKS]))
        elif NAMES[0] not in known:
            drawn = random.choice(known)
        elif turn > 2:
            drawn = f"n{turn}"
        else:
            # An argument that takes any text is a name. With few names, commands meet.
            drawn = random.choice(NAMES if random.random() < 0.75 else TEXTS)
        if drawn in TOO_MANY and "write" not in self.spec["flags"]:
            return "3"
        is_rare = drawn in EXTREME and not self.is_learning and random.random() < 0.7
        return self.value(argument, path, turn) if is_rare else drawn

    def of_others(self, name: str) -> list[str]:
        """The values that another command of the group has accepted for an argument with this name."""
        return list(self.by_name.get((self.spec["group"], name), []))


def tree(argument: list[Any]) -> Described:
    node = {name: value for name, value in pairs(argument).items() if name in ("name", "type", "token", "flags")}
    return {**node, "arguments": [tree(child) for child in pairs(argument).get("arguments", [])]}


def described(link: Link, docs: list[Any]) -> Iterator[tuple[str, Described]]:
    """The commands that have a key, are not for operators, and name no other host."""
    for name, own in sorted((name, pairs(own)) for name, own in pairs(docs).items()):
        yield from described(link, own.get("subcommands", []))
        flags, arguments = link("COMMAND", "INFO", name)[0][2], [tree(it) for it in own.get("arguments", [])]
        is_of_data = "'key'" in str(arguments) and "'host'" not in str(arguments) and "admin" not in flags
        if is_of_data and {"write", "readonly"} & set(flags):
            group = own.get("module", own["group"])
            yield name, {"group": group, "flags": flags, "arguments": arguments, "accepted": {}}


def groups_of(book: Book) -> list[str]:
    return sorted({spec["group"] for spec in book.values()} - {"generic"})


class Teacher:
    """A server of its own, because a random command may crash it. Plans then find that crash again."""

    SOCKET = f"/tmp/teacher-{os.getpid()}"

    def __init__(self) -> None:
        import subprocess

        options = ["--port", "0", "--unixsocket", self.SOCKET, "--save", "", "--proto-max-bulk-len", "1mb"]
        options += ["--crash-log-enabled", "no"]
        self.server = subprocess.Popen(["redis-server", *options], stdout=subprocess.DEVNULL, cwd="/tmp")
        while self.server.poll() is None:
            try:
                self.link = Link(self.SOCKET)
                return
            except OSError:
                time.sleep(0.05)
        sys.exit("redis-server does not start")

    def accepts(self, before: list[list[Any]], variants: list[list[str]]) -> list[bool]:
        """Tries each variant of a command after the commands `before`. In a transaction, none can block."""
        commands = [it for words in variants for it in (*before, ["MULTI"], list(map(meaning, words)), ["EXEC"])]
        try:
            *answers, last = self.link.many([*commands, ["ECHO", "end"]])
            if last == "end":
                results = answers[len(before) + 2 :: len(before) + 3]
                return [not isinstance(it, Error) and not isinstance(it[0], Error) for it in results]
        except OSError:
            pass
        self.server.kill()
        self.server.wait()
        Teacher.__init__(self)
        return [self.accepts(before, [words])[0] for words in variants] if len(variants) > 1 else [False]

    def teach(self, spec: Described, words: list[str], keys: list[str]) -> None:
        """Tries a command. If an argument works for the first time, tries all its values from the same state."""
        new = {it.path: (at, it) for at, it in enumerate(words) if isinstance(it, Word)}
        new = {path: place for path, place in new.items() if path not in spec["accepted"]}
        saved = self.link.many([["DUMP", key] for key in keys]) if new else []
        if not self.accepts([], [words])[0]:
            return
        spec["works"] = True
        restore = [["RESTORE", key, 0, data, "REPLACE"] if data else ["DEL", key] for key, data in zip(keys, saved)]
        for path, (at, word) in new.items():
            pool = [it for it in POOLS.get(word.kind, TEXTS + MARKS) if "write" in spec["flags"] or it not in TOO_MANY]
            results = self.accepts(restore, [[*words[:at], value, *words[at + 1 :]] for value in pool])
            spec["accepted"][path] = [value for value, works in zip(pool, results) if works] or [word]


def learn() -> None:
    teacher, random = Teacher(), Random(1)
    book = dict(described(teacher.link, teacher.link("COMMAND", "DOCS")))
    for turn in range(PASSES):
        for group in groups_of(book):
            teacher.link("FLUSHALL")
            names = [name for name, it in book.items() if it["group"] == group or it["group"] == "generic"]
            names = [name for name in names if book[name]["group"] == group or random.random() < 0.1]
            names += [name for name in names if "write" in book[name]["flags"]] * 3
            # Later passes go to the commands that have not worked yet, and to those that make the data for them.
            wanted = [
                it for it in names if "denyoom" in book[it]["flags"] or "works" not in book[it] or random.random() < 0.2
            ]
            names = wanted if wanted and turn >= PASSES // 3 else names
            for name in random.choices(names, k=2 * len(names)):
                words = Dice(random, book, [group]).command(name, is_learning=True)
                teacher.teach(book[name], words, [f"{group}1", f"{group}2"])
    teacher.server.kill()
    json.dump(book, sys.stdout)


def weight(spec: Described) -> float:
    """The flag `denyoom` marks the commands that add data. Generic commands mostly remove it."""
    own = 8 if "denyoom" in spec["flags"] else 4 if "write" in spec["flags"] else 0.4
    return own * (0.15 if spec["group"] == "generic" else 1)


def episode(dice: Dice) -> Iterator[str]:
    """Operations with a part of the commands. With all of them, data would never last."""
    random, book = dice.random, dice.book
    names = [name for name, it in book.items() if it["group"] in (*dice.groups, "generic") and random.random() < 0.75]
    weights = [weight(book[name]) for name in names]
    for _ in range(random.choice([4, 8, 20, 40])):
        frame = random.choices(["", "MULTI", "LUA"], [90, 5, 5])[0]
        drawn = random.choices(names, weights, k=3 if frame else 1)
        frame = frame or ("MULTI" if "blocking" in book[drawn[0]]["flags"] else "")
        yield " ; ".join(filter(None, [frame, *(" ".join(dice.command(name)) for name in drawn)]))


def draw() -> None:
    """Each episode has its own keys. All have the same few groups, so that a frequent bug hides no other group."""
    book, random = json.load(sys.stdin), Random(int(os.environ["SEED"]))
    every = groups_of(book)
    # A group with more commands has more to test, but a small one must get its turns, too.
    sizes = [sum(it["group"] == group and "write" in it["flags"] for it in book.values()) ** 0.5 for group in every]
    groups = random.choices(every, sizes, k=random.choice([1, 2, 3]))
    operations: list[str] = []
    while len(operations) < OPERATIONS:
        own = random.sample(groups, min(len(groups), random.choice([1, 1, 2])))
        operations += episode(Dice(random, book, own, f"{len(operations)}:"))
    for _ in range(random.randrange(4)):
        operations.insert(random.randrange(len(operations)), "SLEEP 1.1")
    print("\n".join(operations))


{"learn": learn, "draw": draw}[sys.argv[1]]()
