"""Clients in Python. Reenact draws the operations and judges them, and this module calls your functions.

`run` serves the keys of `[client]`; see docs/clients.md. `run_transactions`, `run_log` and the others serve the
tables `[workload.KIND]`; see docs/workloads.md. One program may call several of them: Reenact starts it once for each
use, and the calls for the other uses return at once.

A function returns when the system has confirmed its operation. If it raises `Refused`, the operation had no effect and
never will. After any other exception, the outcome is unknown. A function must not repeat a write by itself.
"""

from __future__ import annotations

import json
import os
import random
import threading
import time
import traceback
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any, NamedTuple, SupportsInt, Union

Number = Union[SupportsInt, str, bytes]
"""A whole number as the system returns it: `17`, `"17"` or `b"17"`."""


class Refused(Exception):
    """The system has refused an operation, which will never take effect."""


class Step(NamedTuple):
    """A step of a transaction. It appends `value` to the list of `key`, or reads that list if `value` is None."""

    key: int
    value: int | None


def node() -> str:
    """The machine that the current operation should ask. At the end, each machine gets its turn."""
    return getattr(_thread, "node", None) or os.environ["NODE"]


def run(
    write: Callable[[str, str], object] | None = None,
    read: Callable[[str], object] | None = None,
    remove: Callable[[str], object] | None = None,
    cas: Callable[[str, str, str], object] | None = None,
) -> None:
    """Calls these functions until the run is over: before, during and after the faults.

    write(key, value) and remove(key) return when the system has confirmed the change. read(key) returns the value, or
    None. cas(key, old, new) writes `new` if the value is `old`, and returns whether it has done so.
    """
    if _WORKLOAD is not None:
        return
    functions: dict[str, Any] = {"write": write, "read": read, "remove": remove, "cas": cas}
    orders = _orders()
    _say(reenact="can", kinds=[kind for kind, function in functions.items() if function])
    for order in orders:
        until = order["until"] or float("inf")
        time.sleep(max(0, min(order["pause"], until - time.time())))
        for request in _requests(order["requests"], until):
            if not _operate(functions[request["kind"]], **request) and not order["until"]:
                break
        _say(reenact="done")


def run_transactions(transact: Callable[[list[Step]], Iterable[Iterable[Number] | None]]) -> None:
    """Serves `[workload.transactions]`.

    transact(steps) makes the steps in one transaction, and commits it. It returns or yields the list that each read has
    found. A key that does not exist has an empty list. It raises `Refused` if the system has aborted the transaction.
    A loop over the steps sometimes pauses for a moment, so that other transactions come between them.
    """
    _serve("transactions", transact=lambda steps: list(transact(_Steps(Step(*step[1:]) for step in steps)) or ()))


def run_log(append: Callable[[int], object], follow: Callable[[Any], Iterable[tuple[Any, Number]]]) -> None:
    """Serves `[workload.log]`.

    append(value) returns the position of the new entry, or None if the system does not tell. A position is a number, or
    a text of numbers such as "17-2". follow(position) returns or yields the pairs of a position and a value that come
    after this position, or all if it is None. It may end when it has no more, or wait for them: it runs in a thread of
    its own, so it needs its own connection.
    """
    _serve("log", append=append, follow=follow)


def run_queue(
    put: Callable[[int], object],
    take: Callable[[], Number | tuple[Number, Any] | None],
    acknowledge: Callable[[Any], object] | None = None,
) -> None:
    """Serves `[workload.queue]`.

    put(value) adds a message. take() returns the value of one, or None if the queue is empty. It may also return a
    tuple of the value and a receipt. acknowledge(receipt) then gets that receipt, and otherwise the value. Sometimes
    the program crashes between the two, and the queue must deliver the message again.
    """
    _serve("queue", put=put, take=take, acknowledge=acknowledge)


def run_set(add: Callable[[int], object], read: Callable[[], Iterable[Number]]) -> None:
    """Serves `[workload.set]`. add(value) adds an element, and read() returns all elements."""
    _serve("set", add=add, read=lambda: list(read()))


def run_counter(add: Callable[[int], object], read: Callable[[], Number | None]) -> None:
    """Serves `[workload.counter]`. add(amount) adds to a number that begins at 0, and read() returns it."""
    _serve("counter", add=add, read=read)


def run_bank(
    transfer: Callable[[Any, Any, int], object],
    read: Callable[[], Mapping[Any, Number] | Iterable[tuple[Any, Number]]],
) -> None:
    """Serves `[workload.bank]`. The `setup` of `[client]` opens the accounts.

    transfer(source, target, amount) moves money between accounts, and raises `Refused` if the source has too little.
    read() returns each account with its balance.
    """
    _serve(
        "bank",
        transfer=lambda order: transfer(order["from"], order["to"], order["amount"]),
        read=lambda: list(dict(read()).items()),
    )


def run_lease(
    acquire: Callable[[int], int | bool | None], renew: Callable[[int], bool], release: Callable[[int], object]
) -> None:
    """Serves `[workload.lease]`. Each attempt to get the lease has a new number as its holder.

    acquire(holder) does not wait. It returns False or None if another holder has the lease, and otherwise True or the
    fencing token. renew(holder) returns whether this holder still has it. release(holder) gives it up.
    """
    _serve("lease", acquire=acquire, renew=lambda holder: bool(renew(holder)), release=release)


def _operate(function: Callable[..., object], kind: str, key: str, value: Any, node: str, old: Any = None) -> bool:
    name = "write" if kind == "remove" else kind
    arguments = {"write": (key, value), "cas": (key, old, value)}.get(kind, (key,))
    value = [old, value] if kind == "cas" else value
    os.environ["NODE"] = node
    _say(type="invoke", f=name, key=key, value=value)
    try:
        result = function(*arguments)
        if kind == "cas" and result is None:
            raise TypeError("cas must return True or False")
        if kind == "cas" and not result:
            raise Refused("the key has another value")
    except Exception as error:
        has_no_effect = kind == "read" or isinstance(error, Refused)
        _say(type="fail" if has_no_effect else "info", f=name, key=key, value=value, error=_describe(error))
        return False
    _say(type="ok", f=name, key=key, value=result if kind == "read" else value)
    return True


def _serve(workload: str, **functions: Callable[..., Any] | None) -> None:
    """Carries out the orders of a workload until the run ends the program."""
    orders = _orders()
    if workload != _WORKLOAD:
        return
    worker = _Worker({name: function for name, function in functions.items() if function})
    _say(reenact="serves", functions=list(worker.functions))
    for order in orders:
        time.sleep(max(0, order["at"] - time.time()))
        for request in _requests(order["requests"], order["until"]):
            os.environ["NODE"] = request.pop("node")
            getattr(worker, request.pop("do"))(**request)
        _say(reenact="done")


def _requests(requests: list[dict[str, Any]], until: float) -> Iterator[dict[str, Any]]:
    """The requests for which there is time. Only the questions of the run have no end, and must keep their machine."""
    for request in requests:
        began = time.time()
        if began >= until:
            return
        if _IS_IMPATIENT and until < 1e300:
            others = (other["node"] for other in [request, *requests] if _avoided.get(other["node"], 0) < began)
            request = {**request, "node": next(others, request["node"])}
        yield {**request}
        if _IS_IMPATIENT and (waited := time.time() - began) >= 1:
            _avoided[request["node"]] = began + 4 * waited


class _Steps(list[Step]):
    """Many anomalies need a slow transaction that spans several fast ones."""

    def __iter__(self) -> Iterator[Step]:
        for step in super().__iter__():
            yield step
            if _chance.random() < 0.2:
                time.sleep(_chance.uniform(0, 0.02))


_UNKNOWN = object()


class _Worker:
    """Has a method for each kind of request."""

    def __init__(self, functions: dict[str, Callable[..., Any]]) -> None:
        self.functions = functions
        self.followers: dict[str, _Follower] = {}
        self.holder: int | None = None

    def call(self, f: str, value: object, operation: Callable[[], Any] | None = None) -> Any:
        _say(reenact="calls", f=f, value=value)
        try:
            result = operation() if operation else self.functions[f](*[] if f == "read" else [value])
        except Exception as error:
            _say(reenact="returns", answer="fail" if isinstance(error, Refused) else "info", value=_describe(error))
            return _UNKNOWN
        shown = result[0] if f == "take" and isinstance(result, tuple) else result
        _say(reenact="returns", answer="ok", value=None if f in ("put", "acknowledge", "add", "release") else shown)
        return result

    def follow(self, anew: bool) -> None:
        if anew and node() in self.followers:
            self.followers.pop(node()).is_wanted = False
        follower = self.followers.setdefault(node(), _Follower(self.functions["follow"]))
        self.call("follow", follower.position, follower.collect)

    def take(self, crashes: bool) -> None:
        taken = self.call("take", None, self.functions["take"])
        value, receipt = taken if isinstance(taken, tuple) else (taken, taken)
        if value is not None and value is not _UNKNOWN and "acknowledge" in self.functions:
            self.crash_if(crashes)
            self.call("acknowledge", value, lambda: self.functions["acknowledge"](receipt))

    def hold(self, holder: int) -> None:
        if self.holder is None:
            answer = self.call("acquire", holder)
            self.holder = None if any(answer is no for no in (None, False, _UNKNOWN)) else holder
        elif self.call("renew", self.holder) is False:
            self.holder = None

    def release(self, crashes: bool) -> None:
        if self.holder is not None:
            self.crash_if(crashes)
            self.call("release", self.holder)
            self.holder = None

    def crash_if(self, crashes: bool) -> None:
        if crashes:
            _say(reenact="crashes")
            os._exit(0)


class _Follower:
    """Runs `follow` for one machine in a thread, and hands out what has arrived."""

    def __init__(self, follow: Callable[[Any], Iterable[tuple[Any, Number]]]) -> None:
        self.follow = follow
        self.position: Any = None
        self.is_wanted = True
        # The entries of the thread that runs, then None or an exception.
        self.arrived: deque[Any] | None = None

    def collect(self) -> list[tuple[Any, Number]]:
        if self.arrived is None:
            self.arrived, until = deque(), time.monotonic() + 0.5
            threading.Thread(target=self.pump, args=(node(), self.position, self.arrived), daemon=True).start()
            while not self.arrived and time.monotonic() < until:
                time.sleep(0.005)
        entries: list[tuple[Any, Number]] = []
        while self.arrived:
            item = self.arrived.popleft()
            if isinstance(item, tuple):
                entries.append(item)
                self.position = item[0]
                continue
            self.arrived = None
            if item and not entries:
                raise item
        return entries

    def pump(self, machine: str, after: Any, arrived: deque[Any]) -> None:
        _thread.node = machine
        try:
            for position, value in self.follow(after):
                if not self.is_wanted:
                    return
                arrived.append((position, value))
            arrived.append(None)
        except Exception as error:
            arrived.append(error)


def _orders() -> Iterator[dict[str, Any]]:
    if _PATH is None:
        raise SystemExit("the module reenact works only in a program that `command` of a system file starts")
    return _lines(_PATH)


def _lines(path: str) -> Iterator[dict[str, Any]]:
    with open(path, "rb") as file:
        while True:
            line = file.readline()
            if line == b"null\n":
                return
            if line:
                yield json.loads(line)
            else:
                time.sleep(0.02)


def _describe(error: Exception) -> str:
    """The exception, with the last line of the user's files that it has passed."""
    places = [(frame.f_code.co_filename, line) for frame, line in traceback.walk_tb(error.__traceback__)]
    own = [f" ({name}:{line})" for name, line in places if name.startswith("/here/") and "site-packages" not in name]
    return f"{type(error).__name__}: {error}{own[-1] if own else ''}"


def _text(value: object) -> object:
    if isinstance(value, (bytes, bytearray, memoryview)):
        return bytes(value).decode(errors="backslashreplace")
    return list(value) if _WORKLOAD and isinstance(value, Iterable) else str(value)


def _say(**fields: object) -> None:
    # The first line break ends a line that the user's code has begun.
    os.write(_OUTPUT, f"\n{json.dumps(fields, default=_text)}\n".encode())


_PATH = os.environ.get("REENACT_ORDERS")
_WORKLOAD = os.environ.get("REENACT_WORKLOAD")
_IS_IMPATIENT = "REENACT_IMPATIENT" in os.environ
_OUTPUT = os.dup(1)
_avoided: dict[str, float] = {}
_thread = threading.local()
_chance = random.Random()
_CURRENT = "/machine/python/reenact.py"
if _PATH is not None and __file__ != _CURRENT:
    # This is the copy for editors, beside the client. It may be older than the run.
    __file__ = _CURRENT
    with open(_CURRENT) as _source:
        exec(compile(_source.read(), _CURRENT, "exec"))
elif _PATH is not None:
    _say(reenact="imported")
