"""The customers of the shop.

They repeat a request until they get an answer. That is right here, because the API promises that a repeated order is
shipped only once. A client must not repeat a request to a system that makes no such promise.
"""

import time
from http.client import HTTPConnection, HTTPException

import reenact


def ask(method: str, path: str) -> str:
    api = HTTPConnection("api", 8000, timeout=2)
    api.request(method, path)
    answer = api.getresponse()
    if answer.status != 200:
        raise HTTPException(answer.status)
    return answer.read().decode()


def order(number: int) -> None:
    for _ in range(4):
        try:
            ask("PUT", f"/orders/{number}")
            return
        except (OSError, HTTPException):
            time.sleep(0.5)
    raise TimeoutError(f"no answer to the order {number}")


def shipments() -> list[int]:
    return [int(number) for number in ask("GET", "/shipments").split()]


reenact.run_jobs(order, shipments)
