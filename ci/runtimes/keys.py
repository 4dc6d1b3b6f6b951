"""The client of all these servers: `GET /KEY/VALUE` writes, and `GET /KEY` reads."""

import http.client

import reenact


def get(path: str) -> str:
    connection = http.client.HTTPConnection(reenact.node(), 8080, timeout=2)
    connection.request("GET", path)
    answer = connection.getresponse()
    # Without a length, a broken connection would look like an empty value.
    if answer.status != 200 or answer.length is None and not answer.chunked:
        raise ConnectionError(f"the answer has the status {answer.status}, and the length {answer.length}")
    return answer.read().decode()


reenact.run(write=lambda key, value: get(f"/{key}/{value}"), read=lambda key: get(f"/{key}") or None)
